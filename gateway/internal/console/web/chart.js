// Draws the blocks of one partition in lanes on a shared offset axis.

import { h } from "./dom.js";
import * as format from "./format.js";

/** @import { Block } from "./blocks.js" */
/** @import { TierMap } from "./types.js" */
/**
 * @typedef {object} Chart
 * @property {TierMap} map
 * @property {{from: number, to: number}} axis
 * @property {Block[]} blocks in offset order within each lane
 * @property {Block | undefined} selected
 * @property {(block: Block | undefined) => void} select
 */

const LANES = ["Epoch", "Local", "Remote", "Trash", "Inactive", "WAL", "Unreadable", "Dry run", "Groups"];

/** @param {Chart} chart @param {number} offset */
const percent = ({ axis: { from, to } }, offset) => 100 * Math.max(0, Math.min(1, (offset - from) / (to - from)));

/** @param {Chart} chart */
export function drawChart(chart) {
  const { map, blocks } = chart;
  const permanent = map.seal >= 0 ? ["Local", "Remote", "WAL"] : ["Local", "Remote"];
  const lanes = LANES.map((name) => {
    const members = blocks.filter(({ lane }) => lane === name);
    const track = h(
      "div.track",
      {},
      members.map((block, i) => drawBlock(chart, block, members[i - 1], members[i + 1])),
    );
    return (
      (members.length > 0 || permanent.includes(name)) &&
      h("div.lane", { role: "group", "aria-label": name }, h("small", {}, name), track)
    );
  });
  return h(
    "div.chart",
    { onkeydown: (event) => (event.key === "Escape" ? chart.select(undefined) : moveFocus(event)) },
    lanes,
    h(
      "div.axis",
      { "aria-hidden": true },
      ticks(chart.axis).map((offset) =>
        h("small", { style: `left: ${percent(chart, offset)}%` }, format.number(offset)),
      ),
    ),
    h("div.markers", {}, markers(chart)),
  );
}

/** @param {Chart} chart @param {Block} block @param {Block} [previous] @param {Block} [next] */
function drawBlock(chart, block, previous, next) {
  const left = percent(chart, block.start);
  const name = `${block.title}, ${format.offsets(block.start, block.end)}`;
  const props = {
    title: name,
    "aria-label": name,
    "aria-pressed": String(block === chart.selected),
    // Each chart is one tab stop. The arrow keys move within it.
    tabindex: block === (chart.selected ?? chart.blocks[0]) ? 0 : -1,
    onclick: () => chart.select(block),
  };
  if (block.start < block.end) {
    const style = `left: ${left}%; width: ${percent(chart, block.end) - left}%`;
    return h(`button.block.${block.color}`, { ...props, style }, block.label);
  }
  // The label of a position goes on the side that has more space.
  const before = previous ? (left - percent(chart, previous.start)) / 2 : left;
  const after = next ? (percent(chart, next.start) - left) / 2 : 100 - left;
  const flipped = before > after;
  const style = flipped ? `right: ${100 - left}%; max-width: ${before}%` : `left: ${left}%; max-width: ${after}%`;
  return h(flipped ? "button.position.flipped" : "button.position", { ...props, style }, block.label);
}

/** @param {Chart} chart */
function markers(chart) {
  const { map, axis } = chart;
  const visible = [
    { name: "start", offset: map.log_start },
    { name: "seal", offset: map.seal },
  ]
    .filter(({ offset }) => axis.from <= offset && offset <= axis.to)
    .sort((a, b) => a.offset - b.offset);
  const crowded = visible.length > 1 && percent(chart, visible[1].offset) - percent(chart, visible[0].offset) < 35;
  return visible.map(({ name, offset }, i) => {
    const left = percent(chart, offset);
    const flipped = crowded ? i === 0 : left > 85;
    return h(
      `div.marker.${name}`,
      { style: `left: ${left}%` },
      h(flipped ? "small.flipped" : "small", {}, `${name} ${format.number(offset)}`),
    );
  });
}

/** Returns up to seven round offsets. @param {Chart["axis"]} axis */
function ticks({ from, to }) {
  const least = Math.max(1, (to - from) / 6);
  const magnitude = 10 ** Math.floor(Math.log10(least));
  const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= least) ?? 10);
  return Array.from({ length: 7 }, (_, i) => (Math.ceil(from / step) + i) * step).filter((offset) => offset <= to);
}

/** Selects a neighbor of the focused block. @param {KeyboardEvent} event */
function moveFocus(event) {
  const { target, currentTarget, key } = event;
  if (!(target instanceof HTMLButtonElement && currentTarget instanceof HTMLElement) || event.altKey || event.metaKey)
    return;
  const lanes = [...currentTarget.querySelectorAll(".track:has(button)")].map((track) => [
    ...track.querySelectorAll("button"),
  ]);
  const row = lanes.findIndex((buttons) => buttons.includes(target));
  const [lane, column] = [lanes[row], lanes[row].indexOf(target)];
  const center = target.offsetLeft + target.offsetWidth / 2;
  /** @param {HTMLElement} b */
  const distance = (b) => Math.max(b.offsetLeft - center, center - b.offsetLeft - b.offsetWidth);
  /** @param {number} i */
  const nearest = (i) => lanes[i]?.toSorted((a, b) => distance(a) - distance(b))[0];
  /** @type {{[key: string]: HTMLElement | undefined}} */
  const neighbors = {
    ArrowLeft: lane[column - 1],
    ArrowRight: lane[column + 1],
    ArrowUp: nearest(row - 1),
    ArrowDown: nearest(row + 1),
    Home: lane[0],
    End: lane.at(-1),
  };
  if (key in neighbors) event.preventDefault();
  neighbors[key]?.focus();
  neighbors[key]?.click();
}

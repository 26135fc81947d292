// Converts API responses into the blocks of a tier map. This module does not use the DOM.

import * as format from "./format.js";

/** @import { ConsumerPosition, Proposal, SegmentSpan, TierMap, Trash } from "./types.js" */
/**
 * A selectable range of offsets, or a position if start equals end.
 * @typedef {object} Block
 * @property {string} lane
 * @property {string} id unique in its lane, and stable across refreshes
 * @property {number} start
 * @property {number} end
 * @property {string} color a class of tiermap.css
 * @property {string} title
 * @property {string} why
 * @property {[string, string][]} facts
 * @property {string} [label] the text on the map
 * @property {string} [objectKey]
 * @property {string[]} [groups]
 */

/** @param {TierMap} map @returns {Block[]} */
export function epochBlocks({ epochs, log_end }) {
  return epochs
    .map(({ epoch, start }, i) => ({
      lane: "Epoch",
      id: `${epoch}`,
      start,
      end: epochs[i + 1]?.start ?? log_end,
      color: "epoch",
      label: `${epoch}`,
      title: `Leader epoch ${epoch}`,
      why: "A new epoch begins when the leader changes or restarts, and when the topic switches to object-first storage",
      facts: [],
    }))
    .filter(({ start, end }) => start < end);
}

/** Returns the lane, color and noun of each copy of a span. @param {SegmentSpan} span @param {TierMap} map */
function placements({ tier, state, base, next }, { seal, remote_end }) {
  const local = ["Local", "local", "local segment"];
  const remote = ["Remote", "remote", "remote segment"];
  if (state === "unreadable") return [["Unreadable", "lost", "unreadable range"]];
  if (tier === "wal") return []; // walBlocks covers these offsets.
  if (tier === "both") return [local, remote];
  // The bucket can hold the same records in the WAL, or in segments with other boundaries.
  const inBucket = next <= remote_end || (seal >= 0 && base >= seal);
  if (tier === "local") return [inBucket ? local : ["Local", "unprotected", "unprotected segment"]];
  return [state === "copy-finished" ? remote : ["Inactive", "inactive", "inactive remote segment"]];
}

/** What a removal did, by the cause of its entry in the trash. @type {{[cause: string]: string}} */
const REMOVALS = {
  trim: "A trim removed these records",
  retention: "These records expired because retention was shortened",
  policy: "The retention policy expired these records",
};

/**
 * Only the trash knows what is restorable. A segment's state does not: trimmed records have no segments, and those
 * that a policy expired can outlast their entry.
 * @param {Trash} trash @param {number} partition @param {TierMap} map @returns {Block[]}
 */
export function trashBlocks({ entries, ranges = [], restore_refusal: refusal = "" }, partition, { log_start }) {
  return ranges
    .filter((r) => r.partition === partition && r.start < log_start)
    .map(({ entry: id, start, end, until, partial }) => {
      const entry = entries.find((e) => e.id === id);
      const gaps = [partial && "Some were never uploaded.", entry?.erased && "An erasure may have deleted some."];
      return {
        lane: "Trash",
        id: `${id}-${start}`,
        start,
        end: Math.min(end, log_start), // the map can be older than the listing
        color: "trash",
        title: "Restorable trash",
        why: `${REMOVALS[entry?.cause ?? ""] ?? "These records were removed"}. They can be restored as a new topic`,
        facts: [
          ["Restore before", entry?.held ? "The end of the legal hold or suspension" : format.time(until)],
          ["Missing records", gaps.filter(Boolean).join(" ")],
          ["Refused for now", refusal],
          ["Entry", id],
        ],
      };
    });
}

/** Returns the share of a span's offsets that are in the trash. @param {SegmentSpan} span @param {Block[]} trash */
function shareInTrash({ base, next, state }, trash) {
  if (state !== "trash" && state !== "delete-started") return 0;
  let [covered, at] = [0, base];
  for (const { start, end } of trash) {
    covered += Math.max(0, Math.min(end, next) - Math.max(start, at));
    at = Math.max(at, end);
  }
  return covered / (next - base);
}

/** @param {TierMap} map @param {Block[] | undefined} trash undefined if it is unknown @returns {Block[]} */
export function segmentBlocks(map, trash) {
  /** @param {SegmentSpan} span */
  const restorable = (span) => {
    if (span.base >= map.log_start) return "";
    if (!trash) return "Unknown";
    return shareInTrash(span, trash) > 0 ? "Only the offsets in the Trash lane" : "No";
  };
  return map.spans
    .filter((span) => shareInTrash(span, trash ?? []) < 1)
    .flatMap((span) =>
      placements(span, map).map(([lane, color, noun]) => {
        const single = span.count === 1;
        return {
          lane,
          color,
          start: span.base,
          end: span.next,
          // Remote segments of different leaders can have the same base offset.
          id: lane === "Local" ? `${span.base}` : `${span.base}-${span.key.slice(-12)}`,
          title: single ? noun[0].toUpperCase() + noun.slice(1) : format.count(span.count, noun),
          objectKey: single ? span.key : "",
          why: single ? span.why : `Zoom in to see each segment. The first one: ${span.why}`,
          facts: [
            ["Size", format.bytes(span.bytes)],
            ["State", span.state],
            ["Restorable", lane === "Inactive" ? restorable(span) : ""],
            ["Newest record", format.time(span.max_timestamp)],
            ["Epochs", single ? span.epochs.map((e) => e.epoch).join(", ") : ""],
          ],
        };
      }),
    );
}

/** @param {TierMap} map @returns {Block[]} */
export function walBlocks({ wal_start: start, log_end: end, wal_bytes, wal_error }) {
  if (start < 0 || start >= end) return [];
  return [
    {
      lane: "WAL",
      id: "",
      start,
      end,
      color: "wal",
      title: "Write-ahead log",
      why: "These records are in WAL objects in the bucket. They leave the WAL after they are consolidated into a segment and that segment is uploaded",
      facts: [
        ["Size", format.bytes(wal_bytes)],
        ["Error", wal_error],
      ],
    },
  ];
}

/** @param {TierMap} map @returns {Block[]} */
export function lostBlocks({ lost }) {
  return lost.map(({ start, end }) => ({
    lane: "Unreadable",
    id: `lost-${start}`,
    start,
    end,
    color: "lost",
    title: "Lost range",
    why: "An operator accepted the loss of these records",
    facts: [],
  }));
}

/** The safety limits that let an action happen later without anybody's help: per pass, per hour, and probation. */
const DELAYING_RULES = ["ER7", "ER10", "ER11"];

/** Joins adjacent segments that have the same outcome. @param {Proposal[]} proposals @returns {Block[]} */
export function proposalBlocks(proposals) {
  /** @type {(Proposal & {count: number})[]} */
  const runs = [];
  for (const p of proposals.filter(({ base, next }) => base < next)) {
    const run = runs.at(-1);
    if (run?.next === p.base && run.action === p.action && run.rule === p.rule && run.reason === p.reason) {
      Object.assign(run, { next: p.next, bytes: run.bytes + p.bytes, count: run.count + 1 });
    } else {
      runs.push({ ...p, count: 1 });
    }
  }
  return runs.map(({ base, next, action, rule, because, reason, count, bytes }) => {
    const [state, verb] = DELAYING_RULES.includes(rule) ? ["delayed", "delays"] : ["blocked", "blocks"];
    const label = rule ? `${action} (${state})` : action;
    const tone = { expire: "bad", keep: "good" }[action] ?? "info";
    return {
      lane: "Dry run",
      id: `${base}`,
      start: base,
      end: next,
      label,
      color: rule ? "warn" : tone,
      title: `Dry run: ${label}`,
      why: rule
        ? `A safety limit ${verb} this action: ${because}`
        : `The policy chose "${action}". The dry run changed nothing`,
      facts: [
        ["Segments", format.number(count)],
        ["Size", format.bytes(bytes)],
        ["Policy's reason", reason],
      ],
    };
  });
}

/**
 * Joins positions whose markers would overlap. A position outside the axis is drawn at its edge.
 * @param {ConsumerPosition[]} positions @param {TierMap} map @param {{from: number, to: number}} axis
 * @returns {Block[]}
 */
export function consumerBlocks(positions, map, { from, to }) {
  /** @param {ConsumerPosition} p */
  const drawnAt = (p) => Math.max(from, Math.min(to, p.committed));
  /** @type {ConsumerPosition[][]} */
  const clusters = [];
  for (const p of positions.filter((c) => c.committed >= 0).sort((a, b) => a.committed - b.committed)) {
    const cluster = clusters.at(-1);
    if (cluster && drawnAt(p) - drawnAt(cluster[0]) < (to - from) / 50) cluster.push(p);
    else clusters.push([p]);
  }
  return clusters.map((cluster) => {
    const [{ group, committed }, single] = [cluster[0], cluster.length === 1];
    const label = single ? group : format.count(cluster.length, "group");
    const subject = single ? "The group" : "The slowest group";
    return {
      lane: "Groups",
      id: group,
      start: committed,
      end: committed,
      color: "plain",
      label,
      title: single ? `Group ${group}` : label,
      why:
        committed < map.log_start
          ? `${subject} is below the log start: records were deleted before it read them`
          : `${subject} resumes at this committed offset`,
      facts: [["Lag", format.number(Math.max(0, map.high_watermark - Math.max(committed, map.log_start)))]],
      groups: cluster.map((p) => p.group),
    };
  });
}

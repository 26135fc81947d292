// The tier map of a topic. Only the partitions on the current page are requested.

import * as api from "./api.js";
import {
  consumerBlocks,
  epochBlocks,
  lostBlocks,
  proposalBlocks,
  segmentBlocks,
  trashBlocks,
  walBlocks,
} from "./blocks.js";
import { drawChart } from "./chart.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { changed, href, integerParam, param, replace } from "./route.js";
import { badge, card, empty, facts, failure, form, input, notice, paginate, select } from "./widgets.js";

/** @import { Block } from "./blocks.js" */
/** @import { Chart } from "./chart.js" */
/** @import { ConsumerList, PolicyModule, ProposalList, TierMap, Topic, Trash } from "./types.js" */
/** @typedef {{index: number, map: TierMap | Error, proposals: ProposalList | Error}} Loaded */
/** @typedef {{index: number, chart?: Chart, error?: Error}} Partition */

/** The value of the policy parameter that selects the topic's own policy and settings. */
export const ACTIVE_POLICY = "active";

const PAGE_SIZE = 8;
const TRASH_REFRESH_MS = 60_000;
const LEGEND = [
  ["local", "Local", "on disk and in the bucket"],
  ["unprotected", "Unprotected", "only on disk"],
  ["remote", "Remote", "a segment in the bucket"],
  ["wal", "WAL", "object-first records in the bucket"],
  ["trash", "Trash", "removed, but restorable"],
  ["inactive", "Inactive", "being uploaded or deleted"],
];

/** @param {Topic} topic */
export async function tierMapTab(topic) {
  const only = integerParam("partition");
  const { from, to, controls } =
    only === undefined
      ? paginate("page", topic.partitions, PAGE_SIZE)
      : { from: only, to: only + 1, controls: undefined };
  const consumers = api.consumers(topic.name, { from, to });
  const list = api.deferred(api.policies());
  const modules = list instanceof Error ? [] : (list?.policies ?? []);
  // A module that cannot be loaded has no kinds, and an inherited one is not among the topic's settings.
  const hasPolicy =
    Boolean(topic.configs["strandline.retention.policy"]) ||
    modules.some((m) => m.kinds.includes("retention") && m.topics.includes(topic.name));
  const tools = toolbar(topic, modules, hasPolicy);
  const policyNotice = hasPolicy && policyFailure(topic.name);
  const loaded = await Promise.all(Array.from({ length: to - from }, (_, i) => loadPartition(topic.name, from + i)));
  const [positions, trash] = await Promise.all([consumers, loadTrash(topic, loaded)]);
  const partitions = loaded.map((partition) => chartPartition(partition, positions, trash));
  const legend = LEGEND.map(([color, name, meaning]) => h("li", {}, h(`i.${color}`), name, h("small", {}, meaning)));
  return [
    tools,
    await policyNotice,
    positions instanceof Error && notice(`Consumer positions are unavailable: ${positions.message}`, "warn"),
    trash instanceof Error && notice(`The map lacks the trash: ${trash.message}`, "warn"),
    h(
      "div.tiermap",
      {},
      h("div", {}, partitions.map(partitionCard), controls),
      h(
        "aside",
        {},
        h("section.card", { "aria-label": "Selection", "aria-live": "polite" }, details(topic.name, partitions)),
        card("Legend", h("ul.legend", {}, legend)),
      ),
    ),
  ];
}

/** @param {string} topic @param {number} index @returns {Promise<Loaded>} */
async function loadPartition(topic, index) {
  const [from, to, policy] = [integerParam("from"), integerParam("to"), param("policy")];
  const [map, proposals] = await Promise.all([
    api.tierMap(topic, index, { from, to }),
    policy
      ? api.dryRun(topic, index, policy === ACTIVE_POLICY ? {} : { policy, settings: param("settings") })
      : { segments: [] },
  ]);
  return { index, map, proposals };
}

/**
 * Listing the trash is a billed request, so it is repeated only when a log start moves, and once a minute.
 * @param {Topic} topic @param {Loaded[]} partitions @returns {Promise<Trash | Error>}
 */
async function loadTrash(topic, partitions) {
  const starts = partitions.map(({ map }) => (map instanceof Error ? 0 : map.log_start));
  if (starts.every((start) => start === 0)) return { entries: [], shortened: [] };
  const version = `${starts} ${Math.floor(performance.now() / TRASH_REFRESH_MS)}`;
  const trash = (await api.topicTrash(topic.name, version)) ?? new Error("it is still being listed");
  if (trash instanceof Error || trash.ranges) return trash;
  // Only a purge leaves a live topic with entries but no ranges. Behind a load balancer, an older node can respond.
  const causes = trash.entries.filter((e) => e.topic_id === topic.id).map((e) => e.cause);
  return causes.length === 0 || causes.includes("purge") ? trash : new Error("the node runs release 0.6.0 or earlier");
}

/**
 * @param {Loaded} partition @param {ConsumerList | Error} positions @param {Trash | Error} trash
 * @returns {Partition}
 */
function chartPartition({ index, map, proposals }, positions, trash) {
  if (map instanceof Error) return { index, error: map };

  const [from, to] = [integerParam("from"), integerParam("to")];
  const restorable = trash instanceof Error ? undefined : trashBlocks(trash, index, map);
  const axis = {
    from: from ?? Math.min(map.log_start, map.spans[0]?.base ?? Infinity, restorable?.[0]?.start ?? Infinity),
    to: to ?? Math.max(map.log_end, ...map.spans.map((s) => s.next)),
  };
  const ranges = [
    ...segmentBlocks(map, restorable),
    ...(restorable ?? []),
    ...walBlocks(map),
    ...lostBlocks(map),
    ...epochBlocks(map),
    ...(proposals instanceof Error ? [] : proposalBlocks(proposals.segments)),
  ];
  const committed = positions instanceof Error ? [] : positions.consumers.filter((c) => c.partition === index);
  const zoomed = from !== undefined || to !== undefined;
  const blocks = [
    ...ranges.filter(({ start, end }) => end > axis.from && start < axis.to),
    ...consumerBlocks(
      committed.filter((c) => !zoomed || (axis.from <= c.committed && c.committed <= axis.to)),
      map,
      axis,
    ),
  ];
  /** @param {Block} block */
  const key = (block) => `${index}.${block.lane}.${block.id}`;
  const selection = param("select");
  return {
    index,
    chart: {
      map,
      axis,
      blocks,
      selected: blocks.find((block) => key(block) === selection),
      select: (block) => replace({ select: block && key(block) }),
    },
    error: proposals instanceof Error ? proposals : undefined,
  };
}

/** Explains why the segments on the map do not expire. @param {string} topic */
async function policyFailure(topic) {
  const policy = await api.optional(api.topicPolicy(topic));
  if (!policy || policy instanceof Error) return undefined;
  const failed = policy.partitions.find((p) => p.error);
  const subject = `The retention policy ${policy.name || policy.digest}`;
  return (
    failed &&
    notice(`${subject} fails in partition ${failed.partition}, so nothing expires there: ${failed.error}`, "bad")
  );
}

/** @param {Topic} topic @param {PolicyModule[]} modules @param {boolean} hasPolicy */
function toolbar(topic, modules, hasPolicy) {
  const options = [
    ["", "No dry run"],
    ...(hasPolicy ? [[ACTIVE_POLICY, "The topic's policy"]] : []),
    ...modules.filter((m) => m.kinds.includes("retention")).map((m) => [m.digest, `${m.name}@${m.version}`]),
  ];
  const narrowed = param("partition") || param("from") || param("to");
  return h(
    "div.toolbar",
    {},
    form(
      input("Partition", "partition", { type: "number", min: 0, max: topic.partitions - 1, placeholder: "All" }),
      input("Offsets from", "from", { type: "number", min: 0, placeholder: "Start" }),
      input("until", "to", { type: "number", min: 1, placeholder: "End" }),
      h("button", {}, "Show"),
      narrowed && h("a", { href: changed({ partition: "", from: "", to: "" }) }, "Show all"),
    ),
    form(
      select("Policy", "policy", options),
      input("Settings", "settings", { placeholder: "JSON, optional", size: 24 }),
      h("button.primary", {}, "Dry run"),
    ),
  );
}

/** @param {Partition} partition */
function partitionCard({ index, chart, error }) {
  const title = `Partition ${index}`;
  const map = chart?.map;
  return h(
    "section.card.partition",
    { "aria-label": title },
    h(
      "div.row",
      {},
      h("h2", {}, title),
      map && [
        badge(map.phase, map.seal >= 0 ? "info" : "plain"),
        map.last_stable < map.high_watermark &&
          badge(`a transaction holds readers at ${format.number(map.last_stable)}`, "warn"),
        map.disk_only_bytes > 0 && badge(`${format.bytes(map.disk_only_bytes)} unprotected`, "warn"),
        h(
          "small",
          {},
          `Leader ${map.leader} · ${format.bytes(map.local_bytes)} local · ${format.bytes(map.remote_bytes)} remote · log end ${format.number(map.log_end)}`,
        ),
      ],
    ),
    error && failure(error),
    chart && (chart.axis.from < chart.axis.to ? drawChart(chart) : empty("There are no records.")),
  );
}

/** @param {string} topic @param {Partition[]} partitions */
function details(topic, partitions) {
  const { index: partition, chart } = partitions.find((p) => p.chart?.selected) ?? {};
  if (!chart?.selected) {
    return [
      h("h2", {}, "Select a segment"),
      h(
        "p.muted",
        {},
        "See why it is in its tier and when it will be deleted. Click a segment, or press Tab and use the arrow keys.",
      ),
    ];
  }
  const { map, selected: block } = chart;
  const groups = block.groups?.map((group) => h("div", {}, h("a", { href: href("group", { group }) }, group)));
  const start = Math.max(block.start, map.log_start);
  return [
    h("h2", {}, block.title),
    h("p.why", {}, format.sentence(block.why)),
    facts([
      ["Partition", `${partition}`],
      ["Offsets", format.offsets(block.start, block.end)],
      ...block.facts,
      ["Object", block.objectKey && h("code.key", { title: block.objectKey }, block.objectKey)],
      ["Groups", groups],
    ]),
    h(
      "div.row",
      {},
      (groups || start < block.end) &&
        h(
          "a.button",
          { href: href("topic", { topic, tab: "records", partition, start, order: "oldest" }) },
          "View records",
        ),
      block.lane === "Trash" && h("a.button", { href: href("trash", { "entries.filter": topic }) }, "Open the trash"),
      block.start < block.end &&
        h("a.button", { href: changed({ partition, from: block.start, to: block.end }) }, "Zoom in"),
    ),
    h("h3", {}, "Retention in this partition"),
    map.retention.map((text) => h("p.muted", {}, format.sentence(text))),
  ];
}

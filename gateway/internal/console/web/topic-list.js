// The list of topics. The number of its requests does not depend on the number of topics.

import * as api from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { topicRate } from "./rates.js";
import { href } from "./route.js";
import { table } from "./table.js";
import { createTopic } from "./topic-actions.js";
import { withUnit } from "./units.js";
import { actionCard, badge, empty, heading, meter, notice, topicLink, unknown } from "./widgets.js";

/** @import { Topic, TopicSize } from "./types.js" */
/** @typedef {Topic & TopicSize & {rate?: number, policies: string[]}} Row */

const BUILT_IN = "builtin:";
const SHORT_DIGEST = "sha256:".length + 12;

const UNKNOWN_SIZE = {
  local_bytes: NaN,
  remote_bytes: NaN,
  total_bytes: NaN,
  disk_only_bytes: NaN,
  unavailable_partitions: 0,
  end_offsets: NaN,
};

/** Sizes come from every leader, so one unresponsive node must not block the list. */
export async function loadTopics() {
  const sized = await api.optional(api.topicsWithSizes());
  const list = sized && !(sized instanceof Error) ? sized : await api.required(api.topics());
  const topics = list.topics.map((topic) => ({
    ...topic,
    ...(topic.size ?? UNKNOWN_SIZE),
    rate: topicRate(topic),
    policies: activePolicies(topic),
  }));
  const unavailable = topics.reduce((sum, topic) => sum + topic.unavailable_partitions, 0);
  const problem =
    sized instanceof Error
      ? `Sizes are unavailable: ${sized.message}`
      : unavailable > 0 && `Sizes omit ${format.count(unavailable, "unavailable partition")}`;
  return { topics, warning: problem && notice(problem, "warn") };
}

/** @param {Topic} topic */
const activePolicies = ({ cleanup }) =>
  [
    cleanup?.retention_policy && `retention: ${moduleName(cleanup.retention_policy)}`,
    cleanup?.compaction_policy && `compaction: ${moduleName(cleanup.compaction_policy)}`,
    cleanup?.rules && "rules",
  ].flatMap((name) => name || []);

/** The names are in the bucket, so the list does not wait for them. @param {string} digest */
function moduleName(digest) {
  if (digest.startsWith(BUILT_IN)) return digest.slice(BUILT_IN.length);
  const list = api.deferred(api.policies());
  const module = list instanceof Error ? undefined : list?.policies.find((m) => m.digest === digest);
  return module?.name ? `${module.name}@${module.version}` : digest.slice(0, SHORT_DIGEST);
}

export async function topicsPage() {
  const { topics, warning } = await loadTopics();
  return [
    heading("Topics"),
    warning,
    actionCard(
      format.count(topics.length, "topic"),
      [h("a", { href: href("trash") }, "Trash"), action("Create topic", createTopic)],
      topicTable(topics),
    ),
  ];
}

/** @param {Row[]} topics */
export function topicTable(topics) {
  if (topics.length === 0) return empty("There are no topics.");
  const largest = topics.reduce((max, t) => Math.max(max, t.local_bytes, t.remote_bytes), 0);
  /** @param {Row} topic @param {number} bytes @param {string} [color] of a meter */
  const size = ({ unavailable_partitions: missing }, bytes, color) => {
    if (Number.isNaN(bytes) || (missing > 0 && bytes === 0)) return unknown();
    const text = `${missing > 0 ? "≥ " : ""}${format.bytes(bytes)}`;
    return color ? meter(bytes / largest, text, color) : text;
  };
  return [
    table("topics", topics, [
      ["Topic", (t) => t.name, (t) => topicLink(t.name)],
      ["Type", storage, storageBadges],
      ["Partitions", (t) => t.partitions],
      ["Records", (t) => t.offsets ?? -1, records],
      ["Produced", (t) => t.rate ?? -1, (t) => format.rate(t.rate)],
      ["Retention", retentionOrder, retention],
      ["Cleanup", (t) => t.cleanup?.policy ?? "", (t) => (t.cleanup ? t.cleanup.policy || "none" : unknown())],
      ["Policies", (t) => t.policies.join(), policies],
      ["Local", (t) => t.local_bytes, (t) => size(t, t.local_bytes, "local")],
      ["Remote", (t) => t.remote_bytes, (t) => size(t, t.remote_bytes, "remote")],
      ["Unprotected", (t) => t.disk_only_bytes, (t) => size(t, t.disk_only_bytes)],
    ]),
    h(
      "small",
      {},
      "Records counts offsets, which include transaction markers and aborted records. " +
        "With ≤, it also includes the records that compaction, a policy or an erasure has removed.",
    ),
  ];
}

/** @param {Topic} topic */
const storage = (topic) => (topic.configs["diskless.enable"] === "true" ? "object-first" : "classic");

/** @param {Topic} topic */
export const storageBadges = (topic) => [
  badge(storage(topic), storage(topic) === "classic" ? "plain" : "info"),
  topic.cleanup?.paused_by === "legal hold" && badge("legal hold", "warn"),
];

/** @param {Topic} topic */
function records({ offsets, cleanup: c }) {
  if (offsets === undefined) return unknown();
  const gaps = offsets > 0 && (c?.policy.includes("compact") || c?.compaction_policy || c?.rules || c?.rewritten);
  return `${gaps ? "≤ " : ""}${format.number(offsets)}`;
}

/** Sorts topics by their age limit. @param {Topic} topic */
function retentionOrder({ cleanup: c }) {
  if (!c || c.retention_policy) return -1;
  return c.retention_ms < 0 ? Number.MAX_SAFE_INTEGER : c.retention_ms;
}

/** @param {Topic} topic */
function retention({ cleanup: c }) {
  if (!c) return unknown();
  const limits = [
    c.retention_ms >= 0 && withUnit("retention.ms", `${c.retention_ms}`),
    c.retention_bytes >= 0 && `${format.bytes(c.retention_bytes)} per partition`,
  ].filter(Boolean);
  const [first = "unlimited", second] = c.retention_policy ? ["by policy"] : limits;
  const remarks = [second && `or ${second}`, c.paused_by && `paused by ${c.paused_by}`];
  return [first, remarks.map((text) => text && h("div", {}, h("small", {}, text)))];
}

/** @param {Row} topic */
function policies({ cleanup, policies: names, deadline }) {
  if (!cleanup) return unknown();
  const progress = [
    deadline?.applied_until && `Policy applied up to ${format.time(deadline.applied_until)}`,
    deadline?.next_pass && `Next pass: ${format.time(deadline.next_pass)}`,
    deadline?.delay && `Delayed in ${deadline.delay}`,
  ];
  return [
    names.length > 0 ? names.map((name) => h("div", {}, name)) : h("span.muted", {}, "none"),
    deadline?.overdue && badge("policy overdue", "bad"),
    progress.map((line) => line && h("div.muted.remark", {}, line)),
  ];
}

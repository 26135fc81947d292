// The topic list, and the frame around the tabs of one topic.

import * as api from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { policyTab } from "./policies.js";
import { topicRate } from "./rates.js";
import { recordsTab } from "./records.js";
import { href, param } from "./route.js";
import { settingsTab } from "./settings.js";
import { switchTab } from "./switch.js";
import { table } from "./table.js";
import { tierMapTab } from "./tiermap.js";
import { createTopic, deleteTopic, produce } from "./topic-actions.js";
import { actionCard, badge, empty, heading, meter, notice, topicLink } from "./widgets.js";

/** @import { Topic, TopicSize } from "./types.js" */

const TABS = [
  { name: "", title: "Tier map", view: tierMapTab },
  { name: "records", title: "Records", view: recordsTab },
  { name: "switch", title: "Switch", view: switchTab },
  { name: "policy", title: "Policy", view: policyTab },
  { name: "settings", title: "Settings", view: settingsTab },
];

/** @param {Topic} topic */
const storage = (topic) => (topic.configs["diskless.enable"] === "true" ? "object-first" : "classic");

/** @param {Topic} topic */
const badges = (topic) => [
  badge(storage(topic), storage(topic) === "classic" ? "plain" : "info"),
  topic.configs["cleanup.policy"]?.includes("compact") && badge("compacted"),
  topic.configs["strandline.legal.hold"] === "true" && badge("legal hold", "warn"),
  topic.deadline?.overdue && badge("policy overdue", "bad"),
];

/** @param {Topic} topic */
const policyProgress = ({ deadline }) =>
  [
    deadline?.applied_until && `Policy applied up to ${format.time(deadline.applied_until)}`,
    deadline?.next_pass && `Next pass: ${format.time(deadline.next_pass)}`,
    deadline?.delay && `Delayed in ${deadline.delay}`,
  ].map((line) => line && h("div", { class: "muted remark" }, line));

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
  const topics = list.topics.map((topic) => ({ ...topic, ...(topic.size ?? UNKNOWN_SIZE), rate: topicRate(topic) }));
  const unavailable = topics.reduce((sum, topic) => sum + topic.unavailable_partitions, 0);
  const problem =
    sized instanceof Error
      ? `Sizes are unavailable: ${sized.message}`
      : unavailable > 0 && `Sizes omit ${format.count(unavailable, "unavailable partition")}`;
  return { topics, warning: problem && notice(problem, "warn") };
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

/** @param {(Topic & TopicSize & {rate?: number})[]} topics */
export function topicTable(topics) {
  if (topics.length === 0) return empty("There are no topics.");
  const largest = topics.reduce((max, t) => Math.max(max, t.local_bytes, t.remote_bytes), 0);
  /** @param {number} bytes @param {string} color */
  const size = (bytes, color) => meter(bytes / largest, format.bytes(bytes), color);
  return table("topics", topics, [
    ["Topic", (t) => t.name, (t) => topicLink(t.name)],
    ["Type", storage, (t) => [...badges(t), ...policyProgress(t)]],
    ["Partitions", (t) => t.partitions],
    ["Records", (t) => t.rate ?? -1, (t) => format.rate(t.rate)],
    ["Local", (t) => t.local_bytes, (t) => size(t.local_bytes, "local")],
    ["Remote", (t) => t.remote_bytes, (t) => size(t.remote_bytes, "remote")],
    ["Unprotected", (t) => t.disk_only_bytes, (t) => format.bytes(t.disk_only_bytes)],
  ]);
}

export async function topicPage() {
  const { topics } = await api.required(api.topics());
  const topic = topics.find(({ name }) => name === param("topic"));
  if (!topic) throw new Error(`The topic "${param("topic")}" does not exist`);
  const active = TABS.find(({ name }) => name === param("tab")) ?? TABS[0];
  const links = TABS.map((tab) =>
    h(
      "a",
      { href: href("topic", { topic: topic.name, tab: tab.name }), "aria-current": tab === active && "page" },
      tab.title,
    ),
  );
  const sized = api.deferred(api.topicsWithSizes());
  const rate = topicRate((!(sized instanceof Error) && sized?.topics.find(({ id }) => id === topic.id)) || topic);
  return [
    heading(
      topic.name,
      badges(topic),
      h("span.muted", {}, format.count(topic.partitions, "partition")),
      rate !== undefined && h("span.muted", {}, format.rate(rate).replace("/", " records/")),
      h(
        "div.row.end",
        {},
        action("Produce", () => produce(topic), "data"),
        action("Delete topic", () => deleteTopic(topic)),
      ),
    ),
    h("nav.tabs", { "aria-label": "Topic" }, links),
    await active.view(topic),
  ];
}

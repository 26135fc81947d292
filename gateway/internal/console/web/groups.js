// Consumer groups and their lag.

import * as api from "./api.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { abortTransaction, deleteGroup, resetOffsets } from "./group-actions.js";
import { href, param } from "./route.js";
import { table } from "./table.js";
import { actionCard, badge, card, failure, heading, meter, notice, topicLink, unknown } from "./widgets.js";

/** @import { Topic } from "./types.js" */

/** @param {string} id */
const groupName = (id) => id || "(empty name)";

/** @param {{id: string}} group */
const groupLink = ({ id }) => h("a", { href: href("group", { group: id }) }, groupName(id));

/** @param {{state: string}} group */
const stateBadge = ({ state }) => badge(state, state === "Stable" ? "good" : state === "Empty" ? "plain" : "warn");

/** @param {{lag?: number}[]} rows @returns {import("./table.js").Column<{lag?: number}>} */
function lagColumn(rows) {
  const largest = rows.reduce((max, { lag = -1 }) => Math.max(max, lag), 0);
  return [
    "Lag",
    ({ lag = -1 }) => lag,
    ({ lag = -1 }) => (lag < 0 ? unknown() : meter(lag / largest, format.number(lag))),
  ];
}

export async function groupsPage() {
  const [{ groups }, transactions] = await Promise.all([api.required(api.groups()), transactionCard()]);
  return [
    heading("Consumer groups"),
    card(
      format.count(groups.length, "group"),
      table("groups", groups, [
        ["Group", (g) => g.id, groupLink],
        ["State", (g) => g.state, stateBadge],
        ["Protocol", (g) => g.type],
        ["Members", (g) => g.members],
        lagColumn(groups),
      ]),
    ),
    transactions,
  ];
}

/**
 * The offsets come from the control database, so a group is listed even if its coordinator is down.
 * @param {Topic} topic
 */
export async function groupsTab(topic) {
  const [{ consumers }, list] = await Promise.all([
    api.required(api.consumers(topic.name, { lag: "true" })),
    api.optional(api.groupsWithoutLag()),
  ]);
  const described = new Map(list instanceof Error ? [] : list?.groups.map((g) => [g.id, g]));
  const rows = [...Map.groupBy(consumers, (c) => c.group)].map(([id, positions]) => ({
    id,
    group: described.get(id),
    partitions: positions.length,
    lag: positions.reduce((sum, { lag = -1 }) => (sum < 0 || lag < 0 ? -1 : sum + lag), 0),
  }));
  return [
    list instanceof Error && notice(`The states of the groups are unavailable: ${list.message}`, "warn"),
    card(
      "Consumer groups",
      h(
        "p.muted",
        {},
        "Lag counts the offsets after a group's commits, in the partitions of this topic that have one.",
      ),
      table("groups", rows, [
        ["Group", (r) => r.id, groupLink],
        ["State", (r) => r.group?.state ?? "", (r) => (r.group ? stateBadge(r.group) : unknown())],
        ["Members", (r) => r.group?.members ?? -1, (r) => (r.group ? format.number(r.group.members) : unknown())],
        [
          "Partitions",
          (r) => r.partitions,
          (r) => `${format.number(r.partitions)} of ${format.number(topic.partitions)}`,
        ],
        lagColumn(rows),
      ]),
    ),
  ];
}

async function transactionCard() {
  const list = await api.transactions();
  if (list instanceof Error) return card("Transactions", failure(list));
  const oldestFirst = list.transactions.toSorted(
    (a, b) => Date.parse(a.started_at ?? "") - Date.parse(b.started_at ?? ""),
  );
  return card(
    "Transactions",
    oldestFirst.length > 0 && h("p.muted", {}, "Consumers of committed records wait at the first record of each."),
    table("open transactions", oldestFirst, [
      ["Transactional ID", (t) => t.transactional_id],
      ["State", (t) => t.state, (t) => badge(t.state, t.state === "Ongoing" ? "info" : "warn")],
      ["Started", (t) => format.time(t.started_at)],
      ["Partitions", (t) => t.partitions.join(", "), (t) => format.some(t.partitions)],
      ["", () => "", (t) => t.state === "Ongoing" && action("Abort", () => abortTransaction(t))],
    ]),
  );
}

export async function groupPage() {
  const group = await api.required(api.group(param("group")));
  return [
    heading(
      groupName(group.id),
      stateBadge(group),
      h("span.muted", {}, `${group.type} protocol`),
      h(
        "div.row.end",
        {},
        action("Delete group", () => deleteGroup(group)),
      ),
    ),
    actionCard(
      "Offsets",
      action("Reset offsets", () => resetOffsets(group)),
      table("offsets", group.offsets, [
        ["Partition", (o) => `${o.topic}/${o.partition}`, (o) => topicLink(o.topic, o.partition)],
        ["Committed", (o) => o.committed],
        ["End", (o) => o.end],
        lagColumn(group.offsets),
        ["Last commit", (o) => format.time(o.committed_at)],
        ["Member", (o) => o.member || "–"],
      ]),
    ),
    card(
      "Members",
      table("members", group.member_detail, [
        ["Member", (m) => m.id],
        ["Client ID", (m) => m.client_id],
        ["Host", (m) => m.host],
        ["Partitions", (m) => m.partitions.length],
      ]),
    ),
  ];
}

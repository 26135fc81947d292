// Consumer groups and their lag.

import * as api from "./api.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { href, param } from "./route.js";
import { table } from "./table.js";
import { badge, card, heading, meter, topicLink } from "./widgets.js";

/** @param {{state: string}} group */
const stateBadge = ({ state }) => badge(state, state === "Stable" ? "good" : state === "Empty" ? "plain" : "warn");

/** @param {{lag?: number}[]} rows @returns {import("./table.js").Column<{lag?: number}>} */
function lagColumn(rows) {
  const largest = rows.reduce((max, { lag = -1 }) => Math.max(max, lag), 0);
  return ["Lag", ({ lag = -1 }) => lag, ({ lag = -1 }) => meter(lag / largest, format.number(lag))];
}

export async function groupsPage() {
  const { groups } = await api.required(api.groups());
  return [
    heading("Consumer groups"),
    card(
      format.count(groups.length, "group"),
      table("groups", groups, [
        ["Group", (g) => g.id, (g) => h("a", { href: href("group", { group: g.id }) }, g.id)],
        ["State", (g) => g.state, stateBadge],
        ["Protocol", (g) => g.type],
        ["Members", (g) => g.members],
        lagColumn(groups),
      ]),
    ),
  ];
}

export async function groupPage() {
  const group = await api.required(api.group(param("group")));
  return [
    heading(param("group"), stateBadge(group), h("span.muted", {}, `${group.type} protocol`)),
    card(
      "Offsets",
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

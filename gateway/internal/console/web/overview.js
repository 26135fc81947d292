// The overview: health, nodes, stored bytes and cost.

import * as api from "./api.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { nodeTraffic } from "./rates.js";
import { table } from "./table.js";
import { loadTopics, topicTable } from "./topic-list.js";
import { badge, card, empty, facts, failure, heading, meter, notice, stat } from "./widgets.js";

/** @import { Cluster, Condition, Cost, Health } from "./types.js" */

export async function overviewPage() {
  const [cluster, health, { topics, warning }] = await Promise.all([
    api.required(api.status()),
    api.required(api.health()),
    loadTopics(),
  ]);
  const traffic = nodeTraffic();
  const cost = cluster.bucket ? api.deferred(api.cost()) : undefined;
  /** @param {(topic: (typeof topics)[number]) => number} value */
  const total = (value) => topics.reduce((sum, topic) => sum + value(topic), 0);
  const largest = topics.toSorted((a, b) => b.total_bytes - a.total_bytes);
  const measured = topics.some((t) => t.rate !== undefined);
  return [
    heading("Overview", summary(health, cluster.conditions)),
    h(
      "div",
      {},
      health.reasons.map((text) => notice(text, "bad")),
      cluster.conditions.map(condition),
      warning,
    ),
    h(
      "div.stats",
      {},
      stat(
        "Topics",
        format.number(topics.length),
        format.count(
          total((t) => t.partitions),
          "partition",
        ),
      ),
      stat("Produced", format.rate(measured ? total((t) => t.rate ?? 0) : undefined), "records in all topics"),
      stat("Local", format.bytes(total((t) => t.local_bytes)), "on the leaders' disks"),
      stat("Remote", format.bytes(total((t) => t.remote_bytes)), "in segments in the bucket"),
      stat("Unprotected", format.bytes(total((t) => t.disk_only_bytes)), "on disk, but not in the bucket"),
      costStat(cost),
    ),
    h("div.columns", {}, card("Nodes", nodeTable(cluster)), card("This node", nodeFacts(cluster, traffic))),
    card("Largest topics", topicTable(largest.slice(0, 5))),
    card("Bucket cost", cluster.bucket ? costTable(cost) : empty("This node has no bucket.")),
  ];
}

/** @param {Health} health @param {Condition[]} conditions */
function summary({ reasons }, conditions) {
  const errors = conditions.filter((c) => c.severity === "error").length;
  if (reasons.length > 0) return badge("Not ready", "bad");
  if (errors > 0) return badge(format.count(errors, "error"), "bad");
  return conditions.length > 0 ? badge(format.count(conditions.length, "warning"), "warn") : badge("Healthy", "good");
}

/** @param {Condition} condition */
function condition({ code, severity, node, cause, next }) {
  const steps = next.map((step) => h("li", {}, `${step.text}: `, h("code", {}, step.command)));
  return h(
    `div.notice.condition.${severity === "error" ? "bad" : "warn"}`,
    { role: severity === "error" && "alert" },
    h("strong", {}, node === undefined ? code : `${code} on node ${node}`),
    h("p", {}, format.sentence(cause)),
    h("ol", {}, steps),
  );
}

/** @param {Cluster} cluster */
function nodeTable({ nodes }) {
  return table("nodes", nodes, [
    ["Node", (n) => String(n.id)],
    [
      "Status",
      (n) => (n.unfit ? "unfit" : n.status),
      (n) => [
        n.unfit ? badge("unfit", "bad") : badge(n.status, n.status === "online" ? "good" : "bad"),
        n.drained && badge("drained", "warn"),
        n.controller && nodes.length > 1 && badge("controller"),
      ],
    ],
    ["Kafka address", (n) => n.kafka],
    ["Rack", (n) => n.rack || "–"],
    ["Leads", (n) => n.leaders],
    ["In sync", (n) => n.in_sync, (n) => `${format.number(n.in_sync)} of ${format.number(n.replicas)}`],
  ]);
}

/** @param {Cluster} cluster @param {ReturnType<typeof nodeTraffic>} traffic */
function nodeFacts({ node_id, cluster_id, version, bucket, disk }, { received, sent }) {
  const free = `${format.bytes(disk.free_bytes)} of ${format.bytes(disk.total_bytes)} free`;
  return facts([
    ["Node", `${node_id} in cluster ${cluster_id}`],
    ["Version", version],
    ["Bucket", bucket || "None"],
    ["Kafka traffic", `${format.rate(received, format.bytes)} received, ${format.rate(sent, format.bytes)} sent`],
    ["Disk", meter(1 - disk.free_bytes / disk.total_bytes, free, "local")],
  ]);
}

/** @param {Cost | Error | undefined} cost */
function costStat(cost) {
  if (!cost || cost instanceof Error) return stat("Cost for 30 days", "–", "not available");
  const { projected_30d: projected, storage_cost_30d: storage } = cost.total;
  const note = projected === null ? "storage only; requests are included after 1 h of uptime" : "storage and requests";
  return stat("Cost for 30 days", format.money(projected ?? storage, cost.prices.currency), note);
}

/** @param {Cost | Error | undefined} cost */
function costTable(cost) {
  if (!cost) return empty("Loading…");
  if (cost instanceof Error) return failure(cost);
  /** @param {number} amount */
  const money = (amount) => format.money(amount, cost.prices.currency);
  const lines = [
    { ...cost.cluster, topic: "WAL and metadata" },
    ...cost.topics,
    { ...cost.deleted_topics, topic: "Deleted topics" },
    { ...cost.trash, topic: "Trash" },
  ];
  return [
    h("p.muted", {}, `Requests since ${format.time(cost.since)}, at the prices of the cost.* settings.`),
    table(
      "costs",
      lines.filter((c) => c.writes + c.reads + c.stored_bytes > 0),
      [
        ["Topic", (c) => c.topic],
        ["Writes", (c) => c.writes],
        ["Reads", (c) => c.reads],
        ["Requests and egress", (c) => c.requests_cost + c.egress_cost, (c) => money(c.requests_cost + c.egress_cost)],
        ["Stored", (c) => c.stored_bytes, (c) => format.bytes(c.stored_bytes)],
        ["Storage for 30 days", (c) => c.storage_cost_30d, (c) => money(c.storage_cost_30d)],
      ],
      10,
    ),
  ];
}

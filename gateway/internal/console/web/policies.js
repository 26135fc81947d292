// Policy modules, a topic's policy status, and the journal of decisions.

import * as api from "./api.js";
import { dataSetsCard } from "./datasets.js";
import { action } from "./dialog.js";
import { h } from "./dom.js";
import { eraseCard } from "./erase.js";
import * as format from "./format.js";
import { activatePolicy, dryRunPolicy, rollBack, uploadPolicy } from "./policy-actions.js";
import { receiptsCard } from "./receipts.js";
import { href } from "./route.js";
import { editRules } from "./rules.js";
import { supersededNotice } from "./settings.js";
import { table } from "./table.js";
import { ACTIVE_POLICY } from "./tiermap.js";
import { actionCard, badge, card, facts, failure, heading, notice, topicLink, topicLinks } from "./widgets.js";

/** @import { PolicyDecision, Topic, TopicPolicy } from "./types.js" */

export async function policiesPage() {
  const [{ policies }, dataSets, journal, receipts] = await Promise.all([
    api.required(api.policies()),
    dataSetsCard(),
    journalCard(""),
    receiptsCard(),
  ]);
  return [
    heading("Policies"),
    actionCard(
      "Modules",
      action("Upload", uploadPolicy),
      table("modules", policies, [
        [
          "Name",
          (m) => m.name,
          (m) => [m.name, " ", m.replaced && badge("replaced"), m.error && notice(m.error, "bad")],
        ],
        ["Version", (m) => m.version],
        ["Kind", (m) => m.kinds.join(", ")],
        ["Digest", (m) => m.digest, (m) => h("code", {}, m.digest)],
        ["Size", (m) => m.bytes, (m) => format.bytes(m.bytes)],
        ["Topics", (m) => m.topics.join(), (m) => topicLinks(m.topics)],
      ]),
    ),
    dataSets,
    receipts,
    journal,
  ];
}

/** @param {Topic} subject */
export async function policyTab(subject) {
  const topic = subject.name;
  const [policy, journal, erases] = await Promise.all([
    api.required(api.topicPolicy(topic)),
    journalCard(topic),
    eraseCard(topic),
  ]);
  return [
    policy.reverted && notice(`The policy was rolled back: ${policy.reverted}`, "warn"),
    compactionCard(subject, policy),
    actionCard(
      "Retention policy",
      [
        action("Activate", () => activatePolicy(subject, "retention")),
        (policy.digest || policy.previous) && action("Roll back", () => rollBack(policy, "retention")),
      ],
      facts([
        ["Policy", policy.name || policy.digest || "None; the retention.* settings apply"],
        ["Settings", policy.settings && h("code", {}, policy.settings)],
        ["Data set", policy.dataset],
        ["Shadow", policy.shadow_name],
      ]),
      policy.digest &&
        h("a.button", { href: href("topic", { topic, policy: ACTIVE_POLICY }) }, "Dry run on the tier map"),
    ),
    policy.digest &&
      card(
        "Partitions",
        table(
          "partitions",
          policy.partitions,
          [
            ["Partition", (p) => String(p.partition), (p) => topicLink(topic, p.partition)],
            ["State", (p) => p.state, (p) => badge(p.state, p.error ? "bad" : "plain")],
            ["Last pass", (p) => format.time(p.last_pass)],
            ["Trash", (p) => p.trash_bytes, (p) => format.bytes(p.trash_bytes)],
            ["Error", (p) => p.error || "–"],
          ],
          10,
        ),
      ),
    erases,
    journal,
  ];
}

/** @param {Topic} topic @param {TopicPolicy} policies */
function compactionCard(topic, policies) {
  const policy = policies.compaction;
  const probation = policy?.partitions.find((p) => p.probation_end)?.probation_end;
  const deadline = policy?.deadline;
  const failed = policy?.partitions.find((p) => p.error);
  const undecoded = policy?.partitions.reduce((n, p) => n + (p.last_pass?.rule_report?.undecoded ?? 0), 0) ?? 0;
  return actionCard(
    "Compaction policy",
    [
      action("Edit rules", () => editRules(topic)),
      action("Dry run", () => dryRunPolicy(topic)),
      action("Activate", () => activatePolicy(topic, "compaction")),
      policy && action("Roll back", () => rollBack(policies, "compaction")),
    ],
    policy?.reverted && notice(`The policy was rolled back: ${policy.reverted}`, "warn"),
    failed && notice(`Partition ${failed.partition}: ${failed.error}`, "bad"),
    deadline?.overdue && notice("The policy is overdue", "bad"),
    undecoded > 0 && notice(`The last pass could not decode ${format.count(undecoded, "record")}`, "warn"),
    supersededNotice(policy?.partitions.flatMap((p) => p.last_pass ?? []) ?? []),
    facts([
      ["Policy", policy?.name || policy?.digest || (!policy?.rules && "None")],
      ["Settings", policy?.digest && policy.settings && h("code", {}, policy.settings)],
      ["Rules", policy?.rules && h("pre", {}, policy.rules)],
      ["Data set", policy?.dataset],
      ["Applied up to", deadline?.applied_until && format.time(deadline.applied_until)],
      ["Next pass", deadline?.next_pass && format.time(deadline.next_pass)],
      ["Delay", !failed && deadline?.delay],
      ["Probation", probation && `No record is dropped or replaced before ${format.time(probation)}`],
    ]),
  );
}

/** @param {PolicyDecision} decision */
function outcome({ error, compaction, shadow, expired, freed, cuts }) {
  if (error) return `Failed: ${error}`;
  if (compaction) {
    if (shadow)
      return `Shadow policy, not applied: decided ${format.count(compaction.shadow_differences, "record")} differently`;
    const counts = `${compaction.superseded} superseded and ${compaction.policy_dropped} by policy`;
    const replaced = compaction.policy_replaced ? format.count(compaction.policy_replaced, "record") : "";
    const would = `remove ${counts}${replaced && `, and replace ${replaced}`}`;
    if (compaction.probation) return `On probation, so nothing was removed; the pass would ${would}`;
    return `Kept ${format.count(compaction.kept, "record")}; removed ${counts}${replaced && `; replaced ${replaced}`}`;
  }
  const held = cuts.length > 0 ? `; safety limits delayed or blocked ${format.count(cuts.length, "action")}` : "";
  return `Expired ${format.count(expired, "segment")} and evicted ${format.number(freed)} from disk${held}`;
}

/** @param {string} topic empty for all topics */
async function journalCard(topic) {
  const journal = await api.journal(topic);
  if (journal instanceof Error) return card("Journal", failure(journal));
  return card(
    "Journal",
    table("decisions", journal.decisions, [
      ["Time", (d) => format.time(d.at)],
      ["Partition", (d) => `${d.topic}/${d.partition}`, (d) => topicLink(d.topic, d.partition)],
      ["Policy", (d) => d.policy, (d) => [d.policy, " ", d.shadow && badge("shadow")]],
      ["Result", outcome],
    ]),
  );
}

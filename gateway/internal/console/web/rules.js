// The editor of a topic's rules, beside their dry run.

import * as api from "./api.js";
import { dataSetField } from "./datasets.js";
import { checkbox, choice, list, openDialog, textArea } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { samples } from "./samples.js";
import { compactionEffect, isCompacted, warningNotices } from "./settings.js";
import { notice } from "./widgets.js";

/** @import { Plan, Values } from "./dialog.js" */
/** @import { Changes } from "./settings.js" */
/** @import { CompactionCounts, CompactionEffect, CompactionPass, ConfigCheck, Topic } from "./types.js" */

const RULES = "strandline.compaction.rules";
const FORMAT = "strandline.value.format";
const DATA_SET = "strandline.compaction.policy.dataset";
const PERCENT = "strandline.compaction.policy.max.percent";
const UNCOMPACTED = "strandline.compaction.policy.uncompacted";
const EXAMPLE = `- drop: value.deleted == true\n- redact: [email, address.street]\n  when: age > duration("720h")`;
const FORMATS = [
  ["json", "JSON"],
  ["avro", "Avro"],
  ["protobuf", "Protobuf"],
];

/** @param {Topic} topic */
export async function editRules({ name, configs }) {
  const uncompacted = !(await isCompacted(name));
  openDialog({
    title: `Rules of ${name}`,
    first: "Dry run",
    verb: "Activate",
    beside: true,
    fields: [
      textArea("Rules", "rules", { placeholder: EXAMPLE, wrap: "off" }, configs[RULES]),
      choice("Value format", "format", FORMATS, configs[FORMAT]),
      await dataSetField(configs[DATA_SET]),
      configs[PERCENT] !== "100" && checkbox("Allow a pass to change all records of a partition", "all"),
    ],
    plan(values, signal) {
      if (!values.text("rules")) return planRemoval(name, configs);
      /** @type {Changes} */
      const changes = { [RULES]: values.raw("rules"), [FORMAT]: values.text("format") };
      if (values.text("dataset") || configs[DATA_SET]) changes[DATA_SET] = values.text("dataset") || null;
      if (values.has("all")) changes[PERCENT] = "100";
      if (uncompacted) changes[UNCOMPACTED] = "true";
      return planActivation(name, configs, changes, values, signal).catch((error) => {
        throw new Error(error.message.replace(/^.*?invalid rules: /, "")); // the place of a mistake comes first
      });
    },
  });
}

/**
 * Applies changes, unless somebody else has edited the rules since the editor was opened.
 * @param {string} topic @param {Topic["configs"]} opened @param {Changes} changes
 */
async function apply(topic, opened, changes) {
  /** @type {Topic} */
  const { configs } = await api.call("GET", api.topicURL(topic));
  if (configs[RULES] !== opened[RULES])
    throw new Error("The topic's rules have changed meanwhile. Copy your text, and open the editor again");
  await api.call("PATCH", `${api.topicURL(topic)}/configs`, changes);
}

/** @param {string} topic @param {Topic["configs"]} configs @returns {Promise<Plan>} */
async function planRemoval(topic, configs) {
  if (!configs[RULES]) throw new Error("Write at least one rule");
  /** @type {Changes} */
  const changes = { [RULES]: null };
  if (!configs["strandline.compaction.policy"]) changes[DATA_SET] = null;
  return {
    preview: notice("This removes the rules. What they have dropped or redacted does not come back", "warn"),
    verb: "Remove",
    apply: () => apply(topic, configs, changes).then(() => `The rules of ${topic} were removed`),
  };
}

/**
 * @param {string} topic @param {Topic["configs"]} configs @param {Changes} changes @param {Values} values
 * @param {AbortSignal} signal @returns {Promise<Plan>}
 */
async function planActivation(topic, configs, changes, values, signal) {
  const url = api.topicURL(topic);
  /** @type {ConfigCheck} */
  const check = await api.call("PATCH", `${url}/configs?check_only=true&compaction=true`, changes, signal);
  const effects = check.compaction ?? [];
  const [failures, unknown] = [effects.filter((e) => e.would_fail), effects.filter((e) => e.unknown)];
  const changed = effects.find((e) => e.policy_dropped || e.policy_replaced);
  const request = { rules: changes[RULES], format: changes[FORMAT], dataset: values.text("dataset"), sample: true };
  const partition = `${url}/partitions/${changed?.partition}`;
  /** @type {CompactionPass | undefined} */
  const pass = changed && (await api.call("POST", `${partition}/rules/explain`, request, signal));
  const preview = [
    failures.length > 0 && [
      notice("A pass would fail and change nothing, so these rules cannot be activated", "bad"),
      list(failures.map((e) => `${topic}/${e.partition}: ${e.would_fail}`)),
    ],
    unknown.length > 0 && [
      notice("These partitions were not examined", "warn"),
      list(unknown.map((e) => `${topic}/${e.partition}: ${e.unknown}`)),
    ],
    notice(
      `${failures.length > 0 ? "Otherwise, it" : "A pass"} would delete ${compactionEffect(sum(effects))}`,
      "info",
    ),
    warningNotices(check.warnings),
    ruleCounts(topic, effects),
    pass && [h("h3", {}, `Examples from partition ${changed?.partition}`), await samples(partition, pass, signal)],
  ];
  if (failures.length > 0) return { preview };
  const active = `The rules are active for ${topic}. To apply them now: strandline topic compact ${topic} --now`;
  return { preview, confirm: topic, apply: () => apply(topic, configs, changes).then(() => active) };
}

/** @param {CompactionCounts[]} effects @returns {CompactionCounts} */
export function sum(effects) {
  /** @param {(e: CompactionCounts) => number | undefined} pick */
  const total = (pick) => effects.reduce((n, e) => n + (pick(e) ?? 0), 0);
  return {
    kept: total((e) => e.kept),
    superseded: total((e) => e.superseded),
    tombstones: total((e) => e.tombstones),
    keyless: total((e) => e.keyless),
    policy_dropped: total((e) => e.policy_dropped),
    policy_replaced: total((e) => e.policy_replaced),
    shadow_differences: 0,
  };
}

/** Shows the counts of each rule over all partitions. @param {string} topic @param {CompactionEffect[]} effects */
function ruleCounts(topic, effects) {
  const reports = effects.flatMap((e) => (e.rule_report ? [{ ...e.rule_report, partition: e.partition }] : []));
  if (reports.length === 0) return notice("The topic has no records to try the rules on", "warn");
  const rules = reports[0].rules.map(({ line, rule }, i) => {
    const total = (/** @type {"matched" | "skipped" | "too_costly"} */ name) =>
      reports.reduce((n, r) => n + (r.rules[i][name] ?? 0), 0);
    return { line, rule, matched: total("matched"), skipped: total("skipped"), costly: total("too_costly") };
  });
  const paths = new Set(reports.flatMap((r) => Object.keys(r.redacted_paths ?? {})));
  const absent = [...paths].filter((path) => !reports.some((r) => r.redacted_paths?.[path]));
  const first = reports.find((r) => r.undecoded > 0);
  const undecoded = format.count(
    reports.reduce((n, r) => n + r.undecoded, 0),
    "record",
  );
  const row = (/** @type {string} */ tag, /** @type {string[]} */ cells) =>
    h(
      "tr",
      {},
      cells.map((cell) => h(tag, {}, cell)),
    );
  return [
    h(
      "table.counts",
      {},
      h("thead", {}, row("th", ["Line", "Rule", "Matched", "Field missing or of another type"])),
      h(
        "tbody",
        {},
        rules.map((r) => row("td", [`${r.line}`, r.rule, format.number(r.matched), format.number(r.skipped)])),
      ),
    ),
    rules.map(({ line, matched, costly }) => [
      matched === 0 && notice(`The rule at line ${line} matched no record`, "warn"),
      costly > 0 &&
        notice(`The rule at line ${line} exceeded its cost limit on ${format.count(costly, "record")}`, "warn"),
    ]),
    absent.map((path) => notice(`No record has the redacted path ${path}; check its spelling`, "warn")),
    first &&
      notice(
        `The rules leave ${undecoded} unchanged that they cannot decode. ` +
          `The first is offset ${first.undecoded_offset ?? 0} of ${topic}/${first.partition}: ${first.undecoded_cause}`,
        "warn",
      ),
  ];
}

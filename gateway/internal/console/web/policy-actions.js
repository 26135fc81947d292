// Uploading, trying, activating and rolling back policies.

import * as api from "./api.js";
import { dataSetField } from "./datasets.js";
import { checkbox, choice, field, openDialog, textArea } from "./dialog.js";
import { h } from "./dom.js";
import { query } from "./route.js";
import { sum } from "./rules.js";
import { samples } from "./samples.js";
import { compactionEffect, isCompacted, planChanges, supersededNotice, warningNotices } from "./settings.js";
import { notice } from "./widgets.js";

/** @import { Values } from "./dialog.js" */
/** @import { Changes } from "./settings.js" */
/** @import * as T from "./types.js" */
/** @typedef {"retention" | "compaction"} Kind */

/** @param {File} file */
const wasm = (file) => new Blob([file], { type: "application/wasm" });
/** @param {Values} values */
const signature = async (values) => (await values.file("signature")?.text())?.trim();
const signatureField = () => field("Signature, if the node requires one", "signature", { type: "file" });
const settingsField = (value = "") =>
  textArea("Settings", "settings", { placeholder: "JSON, optional", style: "height: 56px" }, value);

export function uploadPolicy() {
  openDialog({
    title: "Upload a policy",
    verb: "Upload",
    fields: [
      field("Module", "module", { type: "file", accept: ".wasm", required: true }),
      signatureField(),
      textArea("Settings for the self-test", "settings", { placeholder: "JSON, optional", style: "height: 56px" }),
      checkbox("Replace a module with the same name and version", "replace"),
    ],
    async plan(values) {
      const params = {
        signature: await signature(values),
        settings: values.text("settings"),
        replace: `${values.has("replace")}`,
      };
      return {
        async apply() {
          /** @type {T.PolicyModule} */
          const { name, version } = await api.call(
            "POST",
            `v1/policies${query(params)}`,
            wasm(/** @type {File} */ (values.file("module"))),
          );
          return `Uploaded ${name}@${version}. Activate it on the Policy tab of a topic`;
        },
      };
    },
  });
}

/** @param {Kind} kind */
async function modulesOf(kind) {
  /** @type {T.PolicyList} */
  const { policies } = await api.call("GET", "v1/policies");
  return policies.filter((m) => m.kinds.includes(kind) && !m.error && !m.replaced).reverse();
}

/** @param {T.PolicyModule} m */
const option = (m) => [m.digest, `${m.name}@${m.version}`];

/**
 * A dry run and an activation share these fields and changesOf, so that they concern the same policy.
 * @param {T.Topic["configs"]} configs @param {Kind} kind @param {T.PolicyModule[]} modules
 */
async function policyFields(configs, kind, modules) {
  const setting = `strandline.${kind}.policy`;
  const own = configs[setting];
  const unlisted = own && !modules.some((m) => m.digest === own) ? [[own, "The topic's policy"]] : [];
  return [
    choice("Policy", "policy", [...unlisted, ...modules.map(option)], own),
    settingsField(configs[`${setting}.config`]),
    await dataSetField(configs[`${setting}.dataset`]),
  ];
}

/** @param {T.Topic["configs"]} configs @param {Kind} kind @param {Values} values */
function changesOf(configs, kind, values) {
  const setting = `strandline.${kind}.policy`;
  /** @type {Changes} */
  const changes = { [setting]: values.text("policy"), [`${setting}.config`]: values.text("settings") || "{}" };
  if (values.text("dataset") || configs[`${setting}.dataset`])
    changes[`${setting}.dataset`] = values.text("dataset") || null;
  return changes;
}

/** @param {File} file */
const base64 = async (file) =>
  btoa(Array.from(new Uint8Array(await file.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(""));

/** @param {T.Topic} topic */
export async function dryRunPolicy({ name, partitions, configs }) {
  openDialog({
    title: `Dry run on ${name}`,
    verb: "Run",
    fields: [
      await policyFields(configs, "compaction", await modulesOf("compaction")),
      field("Or a module that is not uploaded", "module", { type: "file", accept: ".wasm" }),
      signatureField(),
      field("Partition", "partition", { type: "number", min: 0, max: partitions - 1, placeholder: "All" }),
    ],
    async plan(values, signal) {
      const [changes, module] = [changesOf(configs, "compaction", values), values.file("module")];
      if (module) delete changes["strandline.compaction.policy"];
      const request = {
        kind: "compaction",
        changes,
        module_base64: module && (await base64(module)),
        signature: await signature(values),
      };
      const indexes = values.text("partition") ? [Number(values.text("partition"))] : [...Array(partitions).keys()];
      return { preview: await dryRun(name, indexes, request, signal) };
    },
  });
}

/** @param {string} topic @param {number[]} indexes @param {object} request @param {AbortSignal} signal */
async function dryRun(topic, indexes, request, signal) {
  const urls = indexes.map((index) => `${api.topicURL(topic)}/partitions/${index}`);
  /** @type {(T.PolicyPreview & { compaction: T.CompactionPass })[]} The request is for compaction. */
  const previews = [];
  const sampled = () => previews.findIndex((p) => p.compaction.records.length > 0);
  for (const url of urls) {
    const body = { ...request, advice: previews.length === 0, sample: sampled() < 0 };
    previews.push(await api.call("POST", `${url}/preview`, body, signal));
  }
  const passes = previews.map((p) => p.compaction);
  const failing = passes.findIndex((pass) => pass.would_fail);
  const verdict = `The pass would fail and change nothing in partition ${indexes[failing]}`;
  return [
    failing >= 0 && notice(`${verdict}: ${passes[failing].would_fail}`, "bad"),
    notice(`${failing >= 0 ? "Otherwise, it" : "A pass"} would delete ${compactionEffect(sum(passes))}`, "info"),
    supersededNotice(passes),
    passes.some((pass) => pass.end < pass.log_end) && notice("Uncommitted records were not examined", "warn"),
    warningNotices(previews[0].warnings),
    sampled() >= 0 && [
      h("h3", {}, `Examples from partition ${indexes[sampled()]}`),
      await samples(urls[sampled()], passes[sampled()], signal),
    ],
  ];
}

/** @param {T.Topic} topic @param {Kind} kind */
export async function activatePolicy({ name, configs }, kind) {
  const [modules, setting] = [await modulesOf(kind), `strandline.${kind}.policy`];
  const uncompacted = kind === "compaction" && !(await isCompacted(name));
  openDialog({
    title: `Activate a ${kind === "retention" ? kind : "record"} policy for ${name}`,
    first: "Preview",
    verb: "Activate",
    fields: await policyFields(configs, kind, modules),
    async plan(values, signal) {
      const [digest, changes] = [values.text("policy"), changesOf(configs, kind, values)];
      const module = modules.find((m) => m.digest === digest);
      if (uncompacted) changes[`${setting}.uncompacted`] = "true";
      const plan = await planChanges(name, changes, signal);
      const effect =
        kind === "retention"
          ? "The policy decides from now on which segments expire. It expires nothing in its first three passes"
          : "The policy can permanently change records, also future ones. It starts after strandline.compaction.policy.probation.ms";
      const current = configs[setting] !== digest && configs[setting];
      const replaced = modules.find((m) => m.digest === current);
      return {
        preview: [
          plan.preview || h("p", {}, "It would delete none of the records that it can examine now."),
          current && notice(`It replaces ${replaced ? option(replaced)[1] : current}, which stops running`, "warn"),
          notice(effect, "warn"),
        ],
        confirm: name,
        apply: async () => (await plan.apply?.(), `${module ? option(module)[1] : digest} is active for ${name}`),
      };
    },
  });
}

/**
 * Returns the settings that a rollback restores now.
 * @param {string} topic @param {Kind} kind @returns {Promise<Changes>}
 */
async function rollbackChanges(topic, kind) {
  /** @type {T.TopicPolicy} */
  const { compaction, previous, ...retention } = await api.call("GET", `${api.topicURL(topic)}/policy`);
  const setting = `strandline.${kind}.policy`;
  if (kind === "retention") {
    return {
      [setting]: previous || null,
      [`${setting}.config`]: retention.previous_settings ?? null,
      [`${setting}.dataset`]: retention.previous_dataset ?? null,
    };
  }
  /** @type {Changes} */
  const changes = { [setting]: compaction?.previous || null };
  if (compaction?.previous) changes[`${setting}.config`] = compaction.previous_settings ?? "{}";
  if (compaction?.dataset !== compaction?.previous_dataset) {
    changes[`${setting}.dataset`] = compaction?.previous_dataset ?? null;
  }
  if (compaction?.rules || compaction?.previous_rules) {
    changes["strandline.compaction.rules"] = compaction.previous_rules ?? null;
  }
  if (compaction?.previous_format) changes["strandline.value.format"] = compaction.previous_format;
  return changes;
}

/** @param {T.TopicPolicy} policies @param {Kind} kind */
export function rollBack({ topic }, kind) {
  const url = `${api.topicURL(topic)}/${kind === "retention" ? "policy" : kind}/rollback`;
  openDialog({
    title: `Roll back the ${kind === "retention" ? kind : "record"} policy of ${topic}`,
    verb: "Roll back",
    async plan(_, signal) {
      const changes = await rollbackChanges(topic, kind);
      const digest = changes[`strandline.${kind}.policy`] ?? "";
      const module = (await modulesOf(kind)).find((m) => m.digest === digest);
      const { preview, confirm } = await planChanges(topic, changes, signal);
      const rules = changes["strandline.compaction.rules"] ? "its previous rules" : "";
      const policy = module ? `${module.name}@${module.version}` : digest;
      const target = [rules, policy].filter(Boolean).join(" and ") || "no policy";
      return {
        preview: [
          h("p", {}, `The topic returns to ${target}. A rollback does not bring back deleted or replaced records.`),
          preview,
        ],
        confirm: confirm || ((digest || rules) && topic),
        async apply() {
          if (JSON.stringify(await rollbackChanges(topic, kind)) !== JSON.stringify(changes))
            throw new Error("The topic's policy has changed since the preview");
          await api.call("POST", url);
          return `The policy of ${topic} was rolled back`;
        },
      };
    },
  });
}

// Uploading, trying, activating and rolling back policies.

import * as api from "./api.js";
import { checkbox, choice, field, openDialog, textArea } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { query } from "./route.js";
import { samples } from "./samples.js";
import { compactionEffect, isCompacted, planChanges, supersededNotice } from "./settings.js";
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
const dataSetField = (value = "") =>
  field("Data set", "dataset", { value, placeholder: "NAME or NAME@VERSION, optional" });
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

/** @param {T.Topic} topic */
export async function dryRunPolicy({ name, partitions, configs }) {
  const modules = await modulesOf("compaction");
  const own = configs["strandline.compaction.policy"] ? [["", "The topic's policy and settings"]] : [];
  openDialog({
    title: `Dry run on ${name}`,
    verb: "Run",
    fields: [
      choice("Policy", "policy", [...own, ...modules.map(option)]),
      field("Or a module that is not uploaded", "module", { type: "file", accept: ".wasm" }),
      signatureField(),
      settingsField(),
      dataSetField(),
      field("Partition", "partition", { type: "number", min: 0, max: partitions - 1, value: 0, required: true }),
      checkbox("Include the newest records, by closing and uploading the active segment first", "roll"),
    ],
    async plan(values, signal) {
      const [url, module] = [`${api.topicURL(name)}/partitions/${values.text("partition")}`, values.file("module")];
      if (!module && !values.text("policy") && values.text("settings"))
        throw new Error("Choose the policy that the settings are for");
      if (values.has("roll")) await closeActiveSegment(name, url, signal);
      const params = {
        policy: module ? "" : values.text("policy"),
        settings: values.text("settings"),
        dataset: values.text("dataset"),
        signature: await signature(values),
        sample: "true",
      };
      /** @type {T.CompactionPass} */
      const pass = await api.call("POST", `${url}/compaction/explain${query(params)}`, module && wasm(module), signal);
      const unexamined = `Offsets ${format.offsets(pass.end, pass.log_end)} were not examined: they are in the active segment, not uploaded yet or newer than min.compaction.lag.ms`;
      return {
        preview: [
          pass.error && notice(`The pass would fail and change nothing: ${pass.error}`, "bad"),
          notice(`${pass.error ? "Otherwise, it" : "A pass"} would delete ${compactionEffect(pass)}`, "info"),
          supersededNotice([pass]),
          pass.end < pass.log_end && notice(unexamined, "warn"),
          await samples(url, pass, signal),
        ],
      };
    },
  });
}

/** @param {string} topic @param {string} url of a partition @param {AbortSignal} signal */
async function closeActiveSegment(topic, url, signal) {
  const { configs } = await api.required(api.configs(topic));
  await api.call("POST", `${url}/roll`, { wait: true }, signal);
  if (configs.some((c) => c.name === "remote.storage.enable" && c.value === "true")) {
    await api.call("POST", `${url}/copy`, { wait: true }, signal);
  }
}

/** @param {T.Topic} topic @param {Kind} kind */
export async function activatePolicy({ name, configs }, kind) {
  const [modules, setting] = [await modulesOf(kind), `strandline.${kind}.policy`];
  const uncompacted = kind === "compaction" && !(await isCompacted(name));
  openDialog({
    title: `Activate a ${kind === "retention" ? kind : "record"} policy for ${name}`,
    first: "Preview",
    verb: "Activate",
    fields: [
      choice("Policy", "policy", modules.map(option), configs[setting]),
      settingsField(configs[`${setting}.config`]),
      kind === "compaction" && dataSetField(configs[`${setting}.dataset`]),
    ],
    async plan(values, signal) {
      const module = /** @type {T.PolicyModule} */ (modules.find((m) => m.digest === values.text("policy")));
      /** @type {Changes} */
      const changes = { [setting]: module.digest, [`${setting}.config`]: values.text("settings") || "{}" };
      if (values.text("dataset") || configs[`${setting}.dataset`])
        changes[`${setting}.dataset`] = values.text("dataset") || null;
      if (uncompacted) changes[`${setting}.uncompacted`] = "true";
      const plan = await planChanges(name, changes, signal);
      const effect =
        kind === "retention"
          ? "The policy decides from now on which segments expire. It expires nothing in its first three passes"
          : "The policy can permanently change records, also future ones. It starts after strandline.compaction.policy.probation.ms";
      const current = configs[setting] !== module.digest && configs[setting];
      const replaced = modules.find((m) => m.digest === current);
      return {
        preview: [
          plan.preview || h("p", {}, "It would delete none of the records that it can examine now."),
          current && notice(`It replaces ${replaced ? option(replaced)[1] : current}, which stops running`, "warn"),
          notice(effect, "warn"),
        ],
        confirm: name,
        apply: async () => (await plan.apply?.(), `${module.name}@${module.version} is active for ${name}`),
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
  const { compaction, previous } = await api.call("GET", `${api.topicURL(topic)}/policy`);
  const setting = `strandline.${kind}.policy`;
  // The preview of a retention policy does not depend on its settings, because it starts on probation.
  if (kind === "retention") return { [setting]: previous || null };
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

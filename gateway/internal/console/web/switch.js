// The progress of a topic's switch to object-first.

import * as api from "./api.js";
import { action, openDialog } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { table } from "./table.js";
import { actionCard, meter, notice, stat, topicLink } from "./widgets.js";

/** @import { SwitchPartition, SwitchStatus, Topic } from "./types.js" */

const STEPS = [
  { title: "Classic", phases: ["classic"], note: "writing to local disk" },
  { title: "Pending", phases: ["pending"], note: "waiting to seal the classic log" },
  { title: "Phase 1", phases: ["phase-1"], note: "uploading records below the seal" },
  { title: "Complete", phases: ["phase-2", "object-first"], note: "every record is in the bucket" },
];

/** @param {SwitchPartition} p */
const step = (p) => STEPS.findIndex(({ phases }) => phases.includes(p.phase));

/** Returns the uploaded fraction of the offsets below the seal, or -1. @param {SwitchPartition} p */
function uploaded(p) {
  if (step(p) === STEPS.length - 1) return 1;
  if (p.seal < 0 || p.remote_end < 0) return -1;
  return p.remote_end >= p.seal ? 1 : (p.remote_end - p.log_start) / (p.seal - p.log_start);
}

/** @param {Topic} topic @param {SwitchStatus} status */
function summary(topic, { done, partitions, waiting }) {
  if (done) return notice("The topic is object-first, and every record is in the bucket", "good");
  if (waiting) return notice(`The switch has not begun: ${waiting.cause}; ${waiting.remedy}`, "warn");
  if (partitions.every((p) => step(p) === 0))
    return notice("The topic is classic: it acknowledges records from disk and uploads them later", "info");
  const stuck = partitions.filter((p) => p.remedy).length;
  return stuck > 0
    ? notice(`The switch is blocked in ${format.count(stuck, "partition")}`, "warn")
    : notice("The switch is in progress", "info");
}

/** @param {Topic} topic */
function startSwitch({ name }) {
  const url = `${api.topicURL(name)}/switch`;
  openDialog({
    title: `Switch ${name} to object-first`,
    verb: "Switch",
    async plan() {
      await api.call("POST", url, { action: "start", dry_run: true });
      return {
        preview: notice(
          "The topic can be switched while clients run. Records will be acknowledged from the bucket, which takes " +
            "longer and needs more requests. The switch cannot be undone",
          "warn",
        ),
        confirm: name,
        apply: () => api.call("POST", url, { action: "start" }).then(() => `The switch of ${name} has started`),
      };
    },
  });
}

/** @param {Topic} topic */
function abortSwitch({ name }) {
  const abort = () => api.call("POST", `${api.topicURL(name)}/switch`, { action: "abort" });
  openDialog({
    title: `Abort the switch of ${name}`,
    verb: "Abort",
    plan: async () => ({
      preview: h("p", {}, "The pending partitions return to their classic logs. Sealed partitions stay object-first."),
      apply: () => abort().then(() => "The switch was aborted in the pending partitions"),
    }),
  });
}

/** @param {Topic} topic */
export async function switchTab(topic) {
  const status = await api.required(api.switchStatus(topic.name));
  const partitions = status.partitions.toSorted((a, b) => step(a) - step(b));
  const abortable = status.waiting !== undefined || partitions.some((p) => step(p) === 1);
  return [
    summary(topic, status),
    h(
      "div.stats",
      {},
      STEPS.map(({ title, note }, i) =>
        stat(title, format.number(partitions.filter((p) => step(p) === i).length), note),
      ),
    ),
    actionCard(
      "Partitions",
      [
        partitions.some((p) => step(p) === 0) && action("Switch to object-first", () => startSwitch(topic)),
        abortable && action("Abort the switch", () => abortSwitch(topic)),
      ],
      table("partitions", partitions, [
        ["Partition", (p) => String(p.partition), (p) => topicLink(topic.name, p.partition)],
        ["Phase", (p) => p.phase],
        ["Log start", (p) => p.log_start],
        ["Seal", (p) => p.seal],
        ["Log end", (p) => p.log_end],
        [
          "Uploaded below the seal",
          uploaded,
          (p) => (uploaded(p) < 0 ? "–" : meter(uploaded(p), `${Math.floor(100 * uploaded(p))}%`)),
        ],
        ["Waiting for", (p) => [p.cause, p.remedy].filter(Boolean).join("; ") || "–"],
      ]),
    ),
  ];
}

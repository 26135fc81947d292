// Changing consumer groups, and aborting transactions.

import * as api from "./api.js";
import { choice, field, list, openDialog } from "./dialog.js";
import * as format from "./format.js";
import { href } from "./route.js";
import { notice } from "./widgets.js";

/** @import { Values } from "./dialog.js" */
/** @import { GroupDetail, ResetDone, Transaction } from "./types.js" */

/** @param {Values} values */
function resetTarget(values) {
  const [target, text] = [values.text("target"), values.text("position")];
  if (target === "earliest" || target === "latest") {
    if (text) throw new Error(`The ${target} offset needs no value: clear it, or choose another target`);
    return { to: target === "latest" ? target : 0 };
  }
  if (target === "shift") {
    if (!/^[+-]?\d+$/.test(text)) throw new Error("Enter the number of offsets to shift by, such as -100");
    return { shift_by: Number(text) };
  }
  if (!text) throw new Error("Enter an offset, a time or an age");
  const { offset, timestamp } = format.parsePosition(text);
  return { to: offset, since: timestamp };
}

/** @param {GroupDetail} group */
export async function resetOffsets({ id, offsets }) {
  const url = api.namedURL("group", id, "/reset");
  const { topics } = await api.required(api.topics());
  const read = new Set(offsets.map((o) => o.topic));
  const names = [...read, ...topics.map((t) => t.name).filter((name) => !read.has(name))];
  openDialog({
    title: `Reset the offsets of ${id}`,
    first: "Preview",
    verb: "Reset",
    fields: [
      choice("Topic", "topic", [["", "All with a committed offset"], ...names]),
      field("Partition", "partition", { type: "number", min: 0, placeholder: "All" }),
      choice("Move to", "target", [
        ["earliest", "The earliest offset"],
        ["latest", "The latest offset"],
        ["position", "An offset, a UTC time or an age"],
        ["shift", "The committed offset plus a number"],
      ]),
      field("Value", "position", { placeholder: "1500, 2026-01-31 14:00, 15m or -100" }),
    ],
    async plan(values, signal) {
      const [topic, partition] = [values.text("topic"), values.text("partition")];
      if (partition && !topic) throw new Error("Choose the topic of the partition");
      const request = { topics: topic ? [partition ? `${topic}/${partition}` : topic] : [], ...resetTarget(values) };
      /** @type {ResetDone} */
      const moved = await api.call("POST", url, { ...request, dry_run: true }, signal);
      const lines = moved.offsets.map(
        (o) => `${o.topic}/${o.partition}: from ${o.was < 0 ? "none" : format.number(o.was)} to ${format.number(o.is)}`,
      );
      return {
        preview: list(lines),
        apply: () => api.call("POST", url, { ...request, confirm: true }).then(() => "The offsets were reset"),
      };
    },
  });
}

/** @param {GroupDetail} group */
export function deleteGroup({ id, offsets }) {
  openDialog({
    title: `Delete the group ${id}`,
    verb: "Delete",
    plan: async () => ({
      preview: notice(
        `This deletes ${format.count(offsets.length, "committed offset")}. The group's consumers start again ` +
          "where their auto.offset.reset says, and retention no longer waits for them",
        "warn",
      ),
      async apply() {
        await api.call("DELETE", api.namedURL("group", id));
        location.hash = href("groups");
        return `Deleted the group ${id}`;
      },
    }),
  });
}

/** @param {Transaction} transaction */
export function abortTransaction({ transactional_id: id, partitions, started_at: started }) {
  openDialog({
    title: `Abort the transaction of ${id}`,
    verb: "Abort",
    plan: async () => ({
      preview: [
        notice("This discards the records and offsets of the transaction, and fences its producer", "warn"),
        list(partitions),
      ],
      apply: async () => {
        /** @type {{transactions: Transaction[]}} */
        const { transactions } = await api.call("GET", "v1/transactions");
        if (!transactions.some((t) => t.transactional_id === id && t.started_at === started))
          throw new Error("This transaction has ended: reload the page");
        await api.call("POST", api.namedURL("transaction", id, "/abort"));
        return "The transaction was aborted";
      },
    }),
  });
}

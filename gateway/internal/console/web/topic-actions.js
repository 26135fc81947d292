// Creating and deleting a topic, and producing to it.

import * as api from "./api.js";
import { checkbox, choice, field, list, openDialog, textArea } from "./dialog.js";
import * as format from "./format.js";
import { href } from "./route.js";
import { isCompacted } from "./settings.js";
import { undoOfDeletion } from "./trash.js";
import { amountField, amountOf } from "./units.js";
import { notice } from "./widgets.js";

/** @import { Produced, Topic, TopicDetail } from "./types.js" */

export function createTopic() {
  openDialog({
    title: "Create a topic",
    verb: "Create",
    fields: [
      field("Name", "name", { required: true }),
      field("Partitions", "partitions", { type: "number", min: 1, placeholder: "Default" }),
      field("Replicas", "replicas", { type: "number", min: 1, placeholder: "Default" }),
      choice("Storage", "diskless.enable", [
        ["", "Default"],
        ["false", "Classic: acknowledged from disk"],
        ["true", "Object-first: acknowledged from the bucket"],
      ]),
      choice("Cleanup", "cleanup.policy", [
        ["", "Default"],
        ["delete", "Delete old records"],
        ["compact", "Compact"],
        ["compact,delete", "Compact, and delete old records"],
      ]),
      amountField("Retention, if not the default", "retention.ms", ""),
    ],
    async plan(values) {
      const name = values.text("name");
      const configs = [
        ...["diskless.enable", "cleanup.policy"].map((setting) => [setting, values.text(setting)]),
        ["retention.ms", amountOf(values, "retention.ms")],
      ];
      const request = {
        name,
        partitions: values.number("partitions"),
        replication_factor: values.number("replicas"),
        configs: Object.fromEntries(configs.filter(([, value]) => value)),
      };
      return {
        async apply() {
          await api.call("POST", "v1/topics", request);
          location.hash = href("topic", { topic: name });
          return `Created the topic ${name}`;
        },
      };
    },
  });
}

/** @param {Topic} topic */
export function deleteTopic({ name }) {
  const url = api.topicURL(name);
  openDialog({
    title: `Delete ${name}`,
    verb: "Delete",
    async plan(_, signal) {
      /** @type {TopicDetail} */
      const { id, partition_detail: partitions } = await api.call("GET", url, undefined, signal);
      const lines = partitions.map((p) => {
        const sizes = `${format.bytes(p.local_bytes)} on disk, ${format.bytes(p.remote_bytes)} in the bucket`;
        const held = p.log_end > p.log_start ? `offsets ${format.offsets(p.log_start, p.log_end)}, ${sizes}` : "empty";
        return `${name}/${p.index}: ${p.state === "offline" ? "unknown, the partition is offline" : held}`;
      });
      return {
        preview: [
          notice(
            "This deletes the topic and all its records. They can be restored only if they go to the trash, " +
              "which needs remote storage and lasts for strandline.undo.ms",
            "warn",
          ),
          list(lines),
        ],
        confirm: name,
        async apply() {
          if ((await api.call("GET", url)).id !== id) throw new Error("The topic has changed since the preview");
          await api.call("DELETE", url);
          const undo = await undoOfDeletion(name, id);
          location.hash = href("topics");
          return `Deleted the topic ${name}. ${undo}`;
        },
      };
    },
  });
}

/** @param {string} text one NAME=VALUE per line */
const parseHeaders = (text) =>
  text
    .split(/\r?\n/)
    .filter((line) => line.trim())
    .map((line) => {
      const at = line.indexOf("=");
      if (at < 0) throw new Error(`The header "${line}" must have the form NAME=VALUE`);
      return { key: line.slice(0, at), value: line.slice(at + 1) };
    });

/** @param {Topic} topic */
export function produce({ name, partitions }) {
  openDialog({
    title: `Produce a record to ${name}`,
    verb: "Produce",
    fields: [
      field("Key", "key", { placeholder: "None" }),
      textArea("Value", "value"),
      checkbox("Send a null value (a tombstone)", "tombstone"),
      textArea("Headers", "headers", { placeholder: "NAME=VALUE, one per line", style: "height: 56px" }),
      field("Partition", "partition", { type: "number", min: 0, max: partitions - 1, placeholder: "By key" }),
    ],
    async plan(values) {
      const [partition, tombstone] = [values.number("partition"), values.has("tombstone")];
      if (tombstone && values.raw("value"))
        throw new Error("A tombstone has no value: clear the value or the checkbox");
      const url = `${api.topicURL(name)}${partition === undefined ? "" : `/partitions/${partition}`}/produce`;
      const record = {
        key: values.raw("key") || null,
        value: tombstone ? null : values.raw("value"),
        headers: parseHeaders(values.raw("headers")),
      };
      const deletes = tombstone && (await isCompacted(name));
      return {
        preview: deletes && notice("Compaction will delete every earlier record of this key", "warn"),
        confirm: deletes && name,
        async apply() {
          /** @type {Produced} */
          const { records } = await api.call("POST", url, { records: [record] });
          return `Wrote offset ${format.number(records[0].offset)} of ${name}/${records[0].partition}`;
        },
      };
    },
  });
}

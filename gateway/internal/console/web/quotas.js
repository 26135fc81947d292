// Client quotas.

import * as api from "./api.js";
import { action, checkbox, field, openDialog } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { table } from "./table.js";
import { actionCard, heading, notice } from "./widgets.js";

/**
 * @typedef {{user?: string, default_user?: boolean, client_id?: string, default_client_id?: boolean}} Entity
 * @typedef {{entity: Entity, limits: {[key: string]: number | undefined}}} Quota
 */

const MIB = 2 ** 20;
const KINDS = [
  { key: "producer_byte_rate", name: "Produce", unit: "MiB/s", size: MIB },
  { key: "consumer_byte_rate", name: "Consume", unit: "MiB/s", size: MIB },
  { key: "bucket_read_byte_rate", name: "Bucket reads", unit: "MiB/s", size: MIB },
  { key: "request_percentage", name: "Request time", unit: "% of a core", size: 1 },
  { key: "controller_mutation_rate", name: "Topic changes", unit: "partitions/s", size: 1 },
];

/** @param {Entity} e */
const user = (e) => (e.default_user ? "<default>" : (e.user ?? ""));
/** @param {Entity} e */
const clientID = (e) => (e.default_client_id ? "<default>" : (e.client_id ?? ""));
/** @param {Entity} e */
const describe = (e) =>
  [user(e) && `user ${user(e)}`, clientID(e) && `client ID ${clientID(e)}`].filter(Boolean).join(" with ");

/** @param {(typeof KINDS)[number]} kind @returns {[string, (q: Quota) => number, (q: Quota) => string]} */
function column({ key, name, unit, size }) {
  /** @param {number} n */
  const show = (n) => (size === MIB ? `${format.bytes(n)}/s` : `${n} ${unit}`);
  return [name, (q) => q.limits[key] ?? 0, (q) => (q.limits[key] ? show(q.limits[key]) : "")];
}

export async function quotasPage() {
  /** @type {{quotas: Quota[]}} */
  const { quotas } = await api.required(api.live.load("v1/quotas"));
  return [
    heading("Quotas"),
    actionCard(
      "Client quotas",
      action("Set quotas", () => setQuotas()),
      notice("each node applies a quota separately, and the most specific match wins", "info"),
      table("quotas", quotas, [
        ["User", (q) => user(q.entity)],
        ["Client ID", (q) => clientID(q.entity)],
        ...KINDS.map(column),
        [
          "",
          () => "",
          (q) =>
            h(
              "div.row",
              {},
              action("Edit", () => setQuotas(q)),
              action("Delete", () => deleteQuotas(q)),
            ),
        ],
      ]),
    ),
  ];
}

/** @param {Quota} [existing] without it, the dialog asks for the entity and removes nothing */
function setQuotas(existing) {
  openDialog({
    title: existing ? `Edit the quotas of ${describe(existing.entity)}` : "Set quotas",
    verb: "Save",
    fields: [
      !existing && [
        field("User", "user"),
        checkbox("Default for every user", "default_user"),
        field("Client ID", "client_id"),
        checkbox("Default for every client ID", "default_client_id"),
      ],
      KINDS.map(({ key, name, unit, size }) => {
        const limit = existing?.limits[key];
        return field(`${name} (${unit})`, key, { type: "number", min: 0, step: "any", value: limit && limit / size });
      }),
    ],
    async plan(values) {
      const entity = existing?.entity ?? {
        user: values.text("user"),
        default_user: values.has("default_user"),
        client_id: values.text("client_id"),
        default_client_id: values.has("default_client_id"),
      };
      /** @type {{[key: string]: number | null}} */
      const limits = {};
      for (const { key, size } of KINDS) {
        const n = values.number(key);
        if (n !== undefined) limits[key] = size === MIB ? Math.round(n * size) : n;
        else if (existing?.limits[key]) limits[key] = null;
      }
      if (Object.keys(limits).length === 0) throw new Error("Enter at least one quota");
      return { apply: () => api.call("PATCH", "v1/quotas", { entity, limits }).then(() => "The quotas were saved") };
    },
  });
}

/** @param {Quota} quota */
function deleteQuotas({ entity }) {
  const limits = Object.fromEntries(KINDS.map(({ key }) => [key, null]));
  openDialog({
    title: "Delete quotas",
    verb: "Delete",
    plan: async () => ({
      preview: h("p", {}, `This deletes all quotas of ${describe(entity)}. Less specific quotas then apply.`),
      apply: () => api.call("PATCH", "v1/quotas", { entity, limits }).then(() => "The quotas were deleted"),
    }),
  });
}

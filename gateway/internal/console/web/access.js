// Kafka users and ACLs.

import * as api from "./api.js";
import { action, checkbox, choice, field, openDialog } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { scramKeys } from "./scram.js";
import { table } from "./table.js";
import { actionCard, badge, heading, notice } from "./widgets.js";

/** @import { ACL } from "./types.js" */

/** The operations that mean something for each type of resource. @type {{[type: string]: string[]}} */
const OPERATIONS = {
  topic: ["read", "write", "create", "delete", "alter", "describe", "describe-configs", "alter-configs"],
  group: ["read", "delete", "describe", "describe-configs", "alter-configs"],
  "transactional-id": ["write", "describe"],
  cluster: ["create", "alter", "describe", "describe-configs", "alter-configs", "cluster-action", "idempotent-write"],
};

/** @param {ACL} a */
const resource = (a) => `${a.resource_type} ${a.name}${a.pattern_type === "prefixed" ? " (prefix)" : ""}`;

export async function accessPage() {
  const [{ users }, { acls, enforced }] = await Promise.all([api.required(api.users()), api.required(api.acls())]);
  return [
    heading("Access"),
    actionCard(
      "Users",
      action("Create user", () => setPassword()),
      table("users", users, [
        ["User", (u) => u.name],
        ["Created", (u) => format.time(u.created_at)],
        ["Password since", (u) => format.time(u.changed_at)],
        [
          "",
          () => "",
          (u) =>
            h(
              "div.row",
              {},
              action("Set password", () => setPassword(u.name)),
              action("Delete", () => deleteUser(u.name)),
            ),
        ],
      ]),
    ),
    actionCard(
      "ACLs",
      action("Create ACL", createACL),
      !enforced && notice("ACLs have no effect until acls.enable is set on every node", "info"),
      table("ACLs", acls, [
        ["Principal", (a) => a.principal],
        ["Permission", (a) => a.permission, (a) => badge(a.permission, a.permission === "deny" ? "bad" : "good")],
        ["Operation", (a) => a.operation],
        ["Resource", resource],
        ["Host", (a) => a.host],
        ["", () => "", (a) => action("Delete", () => deleteACL(a))],
      ]),
    ),
  ];
}

/** @param {string} [existing] the user's name; without it, a user is created */
function setPassword(existing) {
  const rules = { type: "password", required: true, autocomplete: "new-password" };
  openDialog({
    title: existing ? `Set the password of ${existing}` : "Create a user",
    verb: existing ? "Save" : "Create",
    fields: [
      !existing && field("Name", "name", { required: true }),
      field("Password", "password", { ...rules, pattern: "[ -~]{8,1024}", title: "8 to 1,024 ASCII characters" }),
      field("Repeat the password", "repeated", rules),
    ],
    async plan(values) {
      if (values.raw("password") !== values.raw("repeated")) throw new Error("The passwords do not match");
      const [name, keys] = [existing ?? values.text("name"), await scramKeys(values.raw("password"))];
      return {
        apply: () =>
          existing
            ? api
                .call("PUT", `v1/users/${encodeURIComponent(name)}/password`, keys)
                .then(() => "The password was changed")
            : api.call("POST", "v1/users", { name, ...keys }).then(() => `Created the user ${name}`),
      };
    },
  });
}

/** @param {string} name */
function deleteUser(name) {
  openDialog({
    title: `Delete the user ${name}`,
    verb: "Delete",
    plan: async () => ({
      preview: notice("This closes the user's connections and locks its clients out. Its ACLs stay", "warn"),
      apply: () => api.call("DELETE", `v1/users/${encodeURIComponent(name)}`).then(() => `Deleted the user ${name}`),
    }),
  });
}

function createACL() {
  const operations = h("div.row", { role: "group", "aria-label": "Operations" });
  /** @param {string} type */
  const offer = (type) =>
    operations.replaceChildren(...["all", ...OPERATIONS[type]].map((name) => checkbox(name, `may.${name}`)));
  const resourceType = choice("Resource type", "type", Object.keys(OPERATIONS));
  resourceType.onchange = ({ target }) => offer(/** @type {HTMLSelectElement} */ (target).value);
  offer("topic");
  openDialog({
    title: "Create an ACL",
    verb: "Create",
    fields: [
      field("Principal", "principal", { required: true, placeholder: "A user's name, or * for everyone" }),
      choice("Permission", "permission", ["allow", "deny"]),
      resourceType,
      field("Resource name", "name", { placeholder: "A name, or * for all; the cluster needs none" }),
      checkbox("The name is a prefix", "prefixed"),
      operations,
      field("Host", "host", { placeholder: "An IP address or CIDR block; default: every host" }),
    ],
    async plan(values) {
      const principal = values.text("principal");
      const acl = {
        principal: principal.includes(":") ? principal : `User:${principal}`,
        permission: values.text("permission"),
        resource_type: values.text("type"),
        name: values.text("name"),
        pattern_type: values.has("prefixed") ? "prefixed" : "literal",
        host: values.text("host"),
      };
      const acls = [...values.keys()]
        .filter((key) => key.startsWith("may."))
        .map((key) => ({ ...acl, operation: key.slice(4) }));
      if (acls.length === 0) throw new Error("Choose at least one operation");
      return {
        apply: () => api.call("POST", "v1/acls", { acls }).then(() => `Stored ${format.count(acls.length, "ACL")}`),
      };
    },
  });
}

/** @param {ACL} acl */
function deleteACL(acl) {
  openDialog({
    title: "Delete an ACL",
    verb: "Delete",
    plan: async () => ({
      preview: h("p", {}, `${acl.principal} from ${acl.host}: ${acl.permission} ${acl.operation} on ${resource(acl)}`),
      apply: () => api.call("POST", "v1/acls/delete", { acls: [acl] }).then(() => "The ACL was deleted"),
    }),
  });
}

// The list of ACLs, and the dialogs that add and remove them.

import { Action } from "../dialog.js";
import { check, choice, field } from "../forms.js";
import { listing, matching, search } from "../lists.js";
import { useGet } from "../load.js";
import { badge, notice } from "../parts.js";
import { table } from "../table.js";
import { counted } from "../text.js";
import { h } from "../vendor/preact.js";

export const OPERATIONS = [
  "read",
  "write",
  "describe",
  "create",
  "delete",
  "alter",
  "describe-configs",
  "alter-configs",
];
export const RESOURCES = ["topic", "group", "txn", "cluster"];

/** @param {Schemas["Rule"]} rule */
const effect = (rule) => (rule.deny ? "deny" : "allow");

/** How the name of an ACL is matched. @param {Schemas["Rule"]} rule */
function pattern({ name, literal }) {
  if (name === null) return "–";
  if (literal || !name.endsWith("*")) return "literal";
  return name === "*" ? "any name" : "prefix";
}

/** What a search looks at. @param {Schemas["Rule"]} it */
const ruleText = (it) =>
  [effect(it), it.principal, it.operation, it.resource, it.name, pattern(it), it.host].join(" ");

/** @type {Column<Schemas["Rule"]>[]} */
const COLUMNS = [
  { title: "Effect", cell: (it) => badge(effect(it), it.deny ? "bad" : "good") },
  { title: "Principal", kind: "wrap", cell: (it) => it.principal },
  { title: "Operation", cell: (it) => it.operation },
  { title: "Resource", cell: (it) => it.resource },
  { title: "Name", kind: "mono grow", cell: (it) => it.name ?? "–" },
  { title: "Pattern", cell: pattern },
  { title: "Host", cell: (it) => it.host ?? "anywhere" },
];

/** @param {string} label @param {Schemas["Rule"][]} rules */
export const ruleTable = (label, rules) => table(label, COLUMNS, rules);

/** For a dialog, which is too narrow for the table. @param {Schemas["Rule"][]} rules */
function ruleSentences(rules) {
  const sentences = rules.map((rule) => {
    const name = rule.name === null ? "" : ` "${rule.name}" (${pattern(rule)})`;
    const place = rule.host === "*" ? "from anywhere" : `from ${rule.host}`;
    const subject = `${rule.deny ? "Deny" : "Allow"} ${rule.principal}`;
    return h("p", null, `${subject} ${rule.operation} on the ${rule.resource}${name}, ${place}.`);
  });
  return notice("plain", ...sentences);
}

/** @param {() => void} reload */
function addRule(reload) {
  return h(Action, {
    title: "Add an ACL",
    verb: "Add",
    label: "Add an ACL",
    kind: "primary",
    fields: [
      field("Principal", "principal", {
        required: true,
        hint: "A user, Group:NAME for a group in tokens, or * for all users",
      }),
      choice("Operation", "operation", [...OPERATIONS, "manage", "all"]),
      choice("Resource", "resource", RESOURCES),
      field("Name", "name", { hint: "orders-* is a prefix, and * is every name" }),
      field("Host", "host", {
        placeholder: "anywhere",
        hint: "An address, or a network such as 10.0.0.0/8",
      }),
      check("Deny: this overrides every ACL that allows", "deny"),
    ],
    plan: async ({ principal, operation, resource, name, host, deny }, { send }) => {
      const body = {
        principal: principal?.trim(),
        operation,
        resource,
        name: name?.trim() || null,
        host: host?.trim() || null,
        deny: Boolean(deny),
      };
      const { added } = (await send("post", "/rules", {}, { ...body, dry_run: true })).data;
      if (added.length === 0) return { preview: notice("plain", "This ACL exists already.") };
      return {
        preview: ruleSentences(added),
        apply: async ({ send }) => {
          const { data } = await send("post", "/rules", {}, body);
          reload();
          return `Added ${counted(data.added.length, "ACL")}.`;
        },
      };
    },
  });
}

/** @param {Schemas["Rule"]} rule @param {() => void} reload */
function removeRule(rule, reload) {
  return h(Action, {
    title: `Remove an ACL of ${rule.principal}`,
    verb: "Remove",
    kind: "slight",
    plan: async (_, { send }) => {
      const { removed } = (await send("delete", "/rules", { ...rule, dry_run: true })).data;
      if (removed.length === 0) return { preview: notice("plain", "This ACL is gone already.") };
      const others = "This also removes the ACLs for single operations that are listed below.";
      return {
        preview: [removed.length > 1 && notice("warning", others), ruleSentences(removed)],
        apply: async ({ send }) => {
          const { data } = await send("delete", "/rules", rule);
          reload();
          return `Removed ${counted(data.removed.length, "ACL")}.`;
        },
      };
    },
  });
}

/** @param {{text: string}} props */
export function Rules({ text }) {
  const query = useGet("/rules", {}, 30_000);
  const words = {
    title: "ACLs",
    line: "highwater rules",
    none: "No ACLs",
    aside: [search("Find an ACL", text), addRule(query.reload)],
  };
  /** @type {Column<Schemas["Rule"]>[]} */
  const columns = [
    ...COLUMNS,
    { title: "Action", kind: "action", cell: (it) => removeRule(it, query.reload) },
  ];
  return listing(query, words, (all) => table("ACLs", columns, matching(all, text, ruleText)));
}

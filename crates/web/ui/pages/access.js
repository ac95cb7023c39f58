// Users, rules and quotas, and whether a user may do something.

import { choice, field, submit } from "../forms.js";
import { useGet } from "../load.js";
import { setQuery } from "../location.js";
import {
  badge,
  Command,
  card,
  listing,
  loaded,
  matching,
  notice,
  Page,
  search,
  table,
  tabs,
} from "../parts.js";
import { bytes, commandLine } from "../text.js";
import { Fragment, h } from "../vendor/preact.js";

const OPERATIONS = [
  "read",
  "write",
  "describe",
  "create",
  "delete",
  "alter",
  "describe-configs",
  "alter-configs",
];
/** @type {Record<string, string>} */
const VERDICTS = {
  administrator: "Yes: the user is an administrator.",
  allowed: "Yes: this ACL allows it.",
  denied: "No: this ACL denies it.",
  "no-rule": "No: no ACL allows it.",
  blocked: "No: the user is blocked.",
};

/** @param {string} label @param {Schemas["Rule"][]} rules */
const ruleTable = (label, rules) =>
  table(
    label,
    [
      { title: "Effect", cell: (it) => (it.deny ? badge("deny", "bad") : badge("allow", "good")) },
      { title: "Principal", kind: "wrap", cell: (it) => it.principal },
      { title: "Operation", cell: (it) => it.operation },
      { title: "Resource", cell: (it) => it.resource },
      { title: "Name", kind: "mono grow", cell: (it) => it.name ?? "–" },
      { title: "From", cell: (it) => it.host ?? "anywhere" },
    ],
    rules,
  );

/** @param {{question: Record<string, string | undefined>}} props */
function Verdict({ question }) {
  /** @param {string} title @param {Schemas["Rule"][]} rules */
  const more = (title, rules) => rules.length > 0 && [h("p", null, title), ruleTable(title, rules)];
  return loaded(useGet("/rules/explain", question, 0), (it) => [
    notice(it.allowed ? "good" : "warning", h("b", null, VERDICTS[it.verdict] ?? it.verdict)),
    it.rule && ruleTable("The ACL", [it.rule]),
    more("The closest ACLs", it.closest),
    more("It depends on the address, by these ACLs", it.by_address),
  ]);
}

/** @param {{query: Record<string, string>}} props */
function Check({ query: { principal, operation = "read", resource = "topic", name, from } }) {
  const question = {
    principal,
    operation,
    resource,
    name: resource === "cluster" ? "" : name,
    from,
  };
  const form = h(
    "form",
    { class: "filters", onSubmit: submit(setQuery) },
    field("May the user", "principal", { required: true, defaultValue: principal }),
    choice("Operation", "operation", OPERATIONS, operation),
    choice("Resource", "resource", ["topic", "group", "txn", "cluster"], resource),
    field("Name", "name", { defaultValue: name }),
    field("From the address", "from", { defaultValue: from, placeholder: "any" }),
    h("button", { class: "primary" }, "Check"),
  );
  const words = [
    principal ?? "USER",
    operation,
    resource,
    question.name ?? "NAME",
    from && `--from=${from}`,
  ];
  return h(
    Fragment,
    null,
    card("May this user do that?", null, form, principal && h(Verdict, { question })),
    h(Command, { line: commandLine("highwater", "explain", ...words) }),
  );
}

function Users() {
  /** @type {Column<Schemas["User"]>[]} */
  const columns = [
    { title: "User", kind: "grow", cell: (it) => it.name },
    {
      title: "Role",
      cell: (it) => (it.super_user ? "super user" : it.admin ? "administrator" : "user"),
    },
    {
      title: "State",
      cell: (it) => (it.blocked ? badge("blocked", "bad") : badge("active", "good")),
    },
    { title: "Password", cell: (it) => (it.mechanisms.length > 0 ? "yes" : "no") },
  ];
  const words = {
    title: "Users",
    line: "highwater user list",
    none: "No users. Create one with highwater user create",
  };
  return listing(useGet("/users", {}, 30_000), words, (rows) => table("Users", columns, rows));
}

/** @param {{text: string}} props */
function Rules({ text }) {
  const words = {
    title: "Rules",
    line: "highwater rules",
    none: "No rules. Add one with highwater grant",
  };
  return listing(
    useGet("/rules", {}, 30_000),
    { ...words, aside: search("Find an ACL", text) },
    (all) =>
      ruleTable(
        "Rules",
        matching(all, text, (it) => `${it.principal} ${it.name}`),
      ),
  );
}

function Quotas() {
  /** @param {[string, number]} limit */
  const shown = ([kind, value]) => {
    const amount = kind.endsWith("_byte_rate") ? bytes(value) : value;
    return `${kind} ${amount}${kind.endsWith("_rate") ? "/s" : ""}`;
  };
  /** @type {Column<Schemas["Quota"]>[]} */
  const columns = [
    { title: "User", kind: "wrap", cell: (it) => it.user ?? "–" },
    { title: "Client id", kind: "wrap", cell: (it) => it.client_id ?? "–" },
    { title: "Address", cell: (it) => it.ip ?? "–" },
    {
      title: "Limits at each broker",
      kind: "grow",
      cell: (it) => Object.entries(it.limits).map(shown).join(", "),
    },
  ];
  const words = {
    title: "Quotas",
    line: "highwater quota list",
    none: "No quotas. Set one with highwater quota set",
  };
  return listing(useGet("/quotas", {}, 30_000), words, (rows) => table("Quotas", columns, rows));
}

/** @param {{tab?: string, query: Record<string, string>}} props */
export function Access({ tab, query }) {
  const logins = useGet("/session", {}, 0).data;
  const open = "This broker enforces no logins, so everybody who reaches it may do everything.";
  return h(
    Page,
    { title: "Access" },
    logins && !logins.requires_login && notice("plain", open),
    tabs(["access"], tab, {
      Check: () => h(Check, { query }),
      Users: () => h(Users, null),
      Rules: () => h(Rules, { text: query.search ?? "" }),
      Quotas: () => h(Quotas, null),
    }),
  );
}

// Users, rules and quotas, and whether a user may do something.

import { choice, field, submit } from "../forms.js";
import { listing, matching, search } from "../lists.js";
import { useGet } from "../load.js";
import { setQuery } from "../location.js";
import { badge, Command, card, loaded, notice, Page, prose, tabs } from "../parts.js";
import { table } from "../table.js";
import { bytes, commandLine } from "../text.js";
import { useState } from "../vendor/hooks.js";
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

/** @param {string} label @param {Schemas["Rule"][]} rules */
const ruleTable = (label, rules) =>
  table(
    label,
    [
      { title: "Effect", cell: (it) => badge(effect(it), it.deny ? "bad" : "good") },
      { title: "Principal", kind: "wrap", cell: (it) => it.principal },
      { title: "Operation", cell: (it) => it.operation },
      { title: "Resource", cell: (it) => it.resource },
      { title: "Name", kind: "mono grow", cell: (it) => it.name ?? "–" },
      { title: "Pattern", cell: pattern },
      { title: "Host", cell: (it) => it.host ?? "anywhere" },
    ],
    rules,
  );

/**
 * @param {Schemas["Verdict"]} answer
 * @param {string[]} notes They say what else the operation needs, such as `describe`.
 */
function headline({ allowed, verdict, by_address }, notes) {
  /** @param {Tone} tone @param {string} text */
  const say = (tone, text) => notice(tone, h("b", null, text));
  if (by_address.length > 0) {
    return say("warning", "The answer depends on the client's address. Enter an address.");
  }
  if (allowed && notes.length > 0) {
    return say("warning", "Only in part: an ACL allows it, but see the note above.");
  }
  return say(allowed ? "good" : "warning", VERDICTS[verdict] ?? verdict);
}

/** @param {{question: Record<string, string | undefined>}} props */
function Verdict({ question }) {
  /** @param {string} title @param {Schemas["Rule"][]} rules */
  const more = (title, rules) => rules.length > 0 && [h("p", null, title), ruleTable(title, rules)];
  const query = useGet("/rules/explain", question, 0);
  return loaded(query, (it) => [
    headline(it, query.notes),
    it.rule && ruleTable("The ACL", [it.rule]),
    more("The closest ACLs", it.closest),
    more("The ACLs for particular addresses", it.by_address),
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
  // Each press of Check asks the broker again, also with the same question.
  const [round, setRound] = useState(0);
  /** @param {Record<string, string>} entered */
  const onCheck = (entered) => {
    setQuery(entered);
    setRound(round + 1);
  };
  const tokenGroups = prose(
    "this check ignores the groups in a user's token; to include them, add " +
      "`--member-of GROUP` to the command below",
  );
  const form = h(
    "form",
    { class: "filters", onSubmit: submit(onCheck) },
    field("User", "principal", { required: true, defaultValue: principal }),
    choice("Operation", "operation", OPERATIONS, operation),
    choice("Resource", "resource", ["topic", "group", "txn", "cluster"], resource),
    field("Name", "name", { defaultValue: name }),
    field("Client address", "from", { defaultValue: from, placeholder: "any" }),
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
    card(
      "Check a permission",
      null,
      form,
      h("p", { class: "quiet" }, tokenGroups),
      principal && h(Verdict, { key: round, question }),
    ),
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
    title: "ACLs",
    line: "highwater rules",
    none: "No ACLs. Add one with highwater grant",
  };
  return listing(
    useGet("/rules", {}, 30_000),
    { ...words, aside: search("Find an ACL", text) },
    (all) => ruleTable("ACLs", matching(all, text, ruleText)),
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
      ACLs: () => h(Rules, { text: query.search ?? "" }),
      Quotas: () => h(Quotas, null),
    }),
  );
}

// Whether a user may do something, and the tabs for users, ACLs and quotas.

import { choice, field, submit } from "../forms.js";
import { useGet } from "../load.js";
import { setQuery } from "../location.js";
import { Command, card, loaded, notice, Page, prose, tabs } from "../parts.js";
import { commandLine } from "../text.js";
import { useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { OPERATIONS, RESOURCES, Rules, ruleTable } from "./acls.js";
import { Quotas } from "./quotas.js";
import { Users } from "./users.js";

/** @type {Record<string, string>} */
const VERDICTS = {
  administrator: "Yes: the user is an administrator.",
  allowed: "Yes: this ACL allows it.",
  denied: "No: this ACL denies it.",
  "no-rule": "No: no ACL allows it.",
  blocked: "No: the user is blocked.",
};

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
    choice("Resource", "resource", RESOURCES, resource),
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

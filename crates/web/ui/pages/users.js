// The list of users, and the dialogs that change them.

import { basic, hasToken } from "../api.js";
import { Action } from "../dialog.js";
import { check, choice, field } from "../forms.js";
import { listing } from "../lists.js";
import { useGet } from "../load.js";
import { badge, buttonRow, notice } from "../parts.js";
import { Session } from "../session.js";
import { table } from "../table.js";
import { counted } from "../text.js";
import { useContext } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";

/**
 * The person at this tab. A session token cannot change users, so each dialog asks for the
 * credential again, unless the tab has logged in with a certificate or needs no login.
 * @typedef {object} Editor
 * @property {string} name
 * @property {Children} proofField
 * @property {(entered: import("../forms.js").Entered) => string | undefined} authorization
 * @property {() => void} reload
 */

/** The changes that need no input, with their effects. */
const SWITCHES = /** @type {const} */ ({
  block: ["Block", "Blocked", "The user's connections are closed, and all logins are refused."],
  unblock: ["Unblock", "Unblocked", "The user can log in again."],
  promote: ["Promote", "Promoted", "The user becomes an administrator, who may do everything."],
  demote: ["Demote", "Demoted", "The user may then do only what ACLs allow."],
});

/**
 * Names a user in a request. Without the prefix, the name `User:bob` would stand for `bob`.
 * @param {string} name
 */
export const principalOf = (name) => `User:${name}`;

/** @param {() => void} reload @returns {Editor} */
function useEditor(reload) {
  const { user: name, method } = useContext(Session);
  if (!hasToken()) return { name, proofField: null, authorization: () => undefined, reload };
  const isByToken = method === "token";
  const proofField = field(isByToken ? "Your token" : "Your password", "proof", {
    required: true,
    type: "password",
    autocomplete: "current-password",
    hint: "Each change of a user needs it.",
  });
  /** @type {Editor["authorization"]} */
  const authorization = ({ proof = "" }) =>
    isByToken ? `Bearer ${proof.trim()}` : basic(name, proof);
  return { name, proofField, authorization, reload };
}

/** @param {string} done @param {Schemas["AccessChange"]} change */
const withPassword = (done, { password }) =>
  password ? `${done} The password is shown only now: ${password}` : done;

/** @param {Editor} editor */
function createUser(editor) {
  return h(Action, {
    title: "Create a user",
    verb: "Create",
    label: "Create a user",
    kind: "primary",
    fields: [
      field("Name", "user", { required: true, hint: "The broker generates a password." }),
      check("Administrator, who may do everything", "admin"),
      check("No password: the user has a certificate or a token", "no_password"),
      editor.proofField,
    ],
    apply: async (entered, { send }) => {
      const body = {
        user: entered.user?.trim(),
        admin: Boolean(entered.admin),
        no_password: Boolean(entered.no_password),
      };
      const { data } = await send("post", "/users", {}, body, editor.authorization(entered));
      editor.reload();
      return withPassword(`Created the user ${body.user}.`, data);
    },
  });
}

/** @param {Editor} editor @param {string} user */
function newPassword(editor, user) {
  // Without a grace period, the tab would be logged out before the user has copied the password.
  const label = "The old password keeps working for";
  const graceField =
    user === editor.name
      ? choice(label, "grace", ["1h", "24h", "7d"])
      : field(label, "grace", { hint: "Such as 30m or 7d. If this is empty, it stops at once." });
  return h(Action, {
    title: `Generate a new password for ${user}`,
    verb: "Generate",
    label: "New password",
    kind: "slight",
    fields: [graceField, editor.proofField],
    apply: async (entered, { send }) => {
      const grace = entered.grace?.trim();
      const path = grace ? "/users/{user}/rotate" : "/users/{user}/password";
      const authorization = editor.authorization(entered);
      const values = { user: principalOf(user), grace };
      const { data } = await send("post", path, values, undefined, authorization);
      editor.reload();
      return withPassword(`Changed the password of ${user}.`, data);
    },
  });
}

/** @param {Editor} editor @param {string} user @param {keyof typeof SWITCHES} action */
function switchAction(editor, user, action) {
  const [verb, done, effect] = SWITCHES[action];
  return h(Action, {
    title: `${verb} ${user}`,
    verb,
    kind: "slight",
    fields: [h("p", null, effect), editor.proofField],
    apply: async (entered, { send }) => {
      const path = /** @type {const} */ (`/users/{user}/${action}`);
      const values = { user: principalOf(user) };
      await send("post", path, values, undefined, editor.authorization(entered));
      editor.reload();
      return `${done} ${user}.`;
    },
  });
}

/** @param {Editor} editor @param {string} user */
function deleteUser(editor, user) {
  return h(Action, {
    title: `Delete ${user}`,
    verb: "Delete",
    kind: "slight",
    fields: editor.proofField,
    plan: async (entered) => ({
      preview: notice("warning", "This deletes the user and the user's ACLs. It cannot be undone."),
      confirm: user,
      apply: async ({ send }) => {
        const authorization = editor.authorization(entered);
        const values = { user: principalOf(user) };
        const { data } = await send("delete", "/users/{user}", values, undefined, authorization);
        editor.reload();
        return `Deleted the user ${user} and ${counted(data.removed.length, "ACL")}.`;
      },
    }),
  });
}

/** Quotes a name whose spaces would be invisible. @param {Schemas["User"]} user */
const shownName = ({ name }) => (name === name.trim() ? name : `"${name}"`);

/** @param {Schemas["User"]} user */
function role(user) {
  if (user.super_user) return "super user";
  return user.admin ? "administrator" : "user";
}

export function Users() {
  const query = useGet("/users", {}, 30_000);
  const editor = useEditor(query.reload);
  /** @param {Schemas["User"]} user */
  const actions = ({ name, blocked, admin }) => {
    // Only someone else can take a user's access away, so the last administrator stays.
    if (name === editor.name) return newPassword(editor, name);
    return buttonRow(
      newPassword(editor, name),
      switchAction(editor, name, blocked ? "unblock" : "block"),
      switchAction(editor, name, admin ? "demote" : "promote"),
      deleteUser(editor, name),
    );
  };
  /** @type {Column<Schemas["User"]>[]} */
  const columns = [
    { title: "User", kind: "grow", cell: shownName },
    { title: "Role", cell: role },
    {
      title: "State",
      cell: (it) => (it.blocked ? badge("blocked", "bad") : badge("active", "good")),
    },
    { title: "Password", kind: "wide", cell: (it) => (it.mechanisms.length > 0 ? "yes" : "no") },
    { title: "Action", kind: "action", cell: actions },
  ];
  const words = {
    title: "Users",
    line: "highwater user list",
    none: "No users",
    aside: createUser(editor),
  };
  return listing(query, words, (rows) => table("Users", columns, rows));
}

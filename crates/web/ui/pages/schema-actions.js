// The dialogs that add and delete schemas, and set the compatibility of a subject.

import { registry } from "../api.js";
import { Action } from "../dialog.js";
import { choice, field, textArea } from "../forms.js";
import { href } from "../location.js";
import { notice, prose } from "../parts.js";
import { counted } from "../text.js";
import { h } from "../vendor/preact.js";

/** @typedef {Schemas["Schema"]} Version */

/** @type {Record<string, string>} */
export const FORMATS = { AVRO: "Avro", PROTOBUF: "Protobuf", JSON: "JSON Schema" };
/** @type {Record<string, string>} */
export const LEVELS = {
  NONE: "nothing is checked",
  BACKWARD: "upgrade consumers first",
  FORWARD: "upgrade producers first",
  FULL: "upgrade in any order",
};
const STAYS_READABLE = "Existing records stay readable.";

/** @param {string} subject */
const versionsOf = (subject) => `subjects/${encodeURIComponent(subject)}/versions`;

/** @param {string} label @param {string} [defaultValue] */
export const editor = (label, defaultValue) =>
  textArea(label, "schema", { rows: 16, defaultValue, required: true });

/** @param {Version} like @param {string | undefined} schema */
export const successor = ({ format, references }, schema) => ({
  schemaType: format,
  references,
  schema,
});

/** Why the registry would refuse a new version. @param {string} subject @param {Values} body */
export async function incompatibilities(subject, body) {
  const path = `compatibility/${versionsOf(subject)}?verbose=true`;
  /** @type {{messages: string[]}} */
  const { messages } = (await registry("POST", path, body)).data;
  return messages;
}

/** @param {string[]} messages From `incompatibilities`. */
export function compatibilityNotice(messages) {
  if (messages.length === 0) return notice("good", "The schema is compatible.");
  const problems = messages.map((it) => h("p", null, prose(it)));
  return notice("warning", h("strong", null, "The schema is not compatible."), ...problems);
}

/** @param {Version["references"]} references */
const referenceLines = (references) =>
  references.map(({ name, subject, version }) => `${name}=${subject}:${version}`).join("\n");

/** The inverse of `referenceLines`. @param {string} text */
function parseReferences(text) {
  const lines = text.split("\n").map((line) => line.trim());
  return lines.filter(Boolean).map((line) => {
    const [, name, subject, version] = /^(.+?)\s*=\s*(.+):(\d+)$/.exec(line) ?? [];
    if (!version)
      throw new Error(`the reference "${line}" must have the form NAME=SUBJECT:VERSION`);
    return { name, subject, version: Number(version) };
  });
}

/** @param {{like?: Version}} props */
export function Register({ like }) {
  /** @param {Record<string, string>} entered @returns {[string, Values]} */
  const request = ({ subject = "", format, schema, references: lines = "" }) => {
    const references = parseReferences(lines);
    if (like) return [like.subject, { ...successor(like, schema), references }];
    const schemaType = Object.keys(FORMATS).find((it) => FORMATS[it] === format);
    return [subject.trim(), { schemaType, schema, references }];
  };
  const hint = "TOPIC-value for the values of a topic, TOPIC-key for its keys";
  return h(Action, {
    title: like ? `Add a version to ${like.subject}` : "Add a schema",
    verb: "Add",
    label: like ? "Add a version" : "Add a schema",
    kind: "primary",
    fields: [
      !like && field("Subject", "subject", { required: true, hint }),
      !like && choice("Format", "format", Object.values(FORMATS)),
      editor("Schema", like?.schema),
      textArea("References", "references", {
        rows: 2,
        defaultValue: referenceLines(like?.references ?? []),
        hint: "One on each line, such as money.proto=money:1",
      }),
    ],
    plan: async (entered) => {
      const [subject, body] = request(entered);
      const messages = await incompatibilities(subject, body);
      const apply = async () => {
        const { version } = (await registry("POST", versionsOf(subject), body)).data;
        location.assign(href(["schemas", subject], { version: String(version) }));
        return `The schema is version ${version} of ${subject}.`;
      };
      return {
        preview: compatibilityNotice(messages),
        apply: messages.length === 0 ? apply : undefined,
      };
    },
  });
}

/** @param {Version} shown @param {() => void} reload */
export function setCompatibility({ subject, compatibility }, reload) {
  const levels = Object.keys(LEVELS).flatMap((it) =>
    it === "NONE" ? it : [it, `${it}_TRANSITIVE`],
  );
  const path = `config/${encodeURIComponent(subject)}`;
  return h(Action, {
    title: `Set the compatibility of ${subject}`,
    verb: "Set",
    label: "Set compatibility",
    fields: [
      choice("Level", "level", levels, compatibility),
      h("p", null, "A transitive level checks against all versions, not only the latest."),
    ],
    apply: async ({ level }) => {
      await registry("PUT", path, { compatibility: level });
      reload();
      return `Set the compatibility of ${subject} to ${level}.`;
    },
  });
}

/** Soft-deletes a version, or removes a soft-deleted one. @param {Version} shown @param {() => void} reload */
export function deleteVersion({ subject, version, versions, is_deleted: isPermanent }, reload) {
  const effect = isPermanent
    ? "Records that use this version can never be decoded again. This cannot be undone."
    : `Version ${version} is soft-deleted. ${STAYS_READABLE}`;
  const apply = async () => {
    await registry("DELETE", `${versionsOf(subject)}/${version}?permanent=${isPermanent}`);
    const hasOthers = versions.some((it) => it.version !== version && !it.is_deleted);
    location.assign(href(hasOthers ? ["schemas", subject] : ["schemas"]));
    reload();
    return `${isPermanent ? "Removed" : "Soft-deleted"} version ${version} of ${subject}.`;
  };
  return h(Action, {
    title: `Delete version ${version} of ${subject}`,
    verb: "Delete",
    label: isPermanent ? "Delete permanently" : "Delete this version",
    plan: async () => ({ preview: notice("warning", effect), confirm: subject, apply }),
  });
}

/** @param {Version} shown */
export function deleteSubject({ subject, versions }) {
  const live = versions.filter((it) => !it.is_deleted).length;
  if (live === 0) return null;
  const effect = `This soft-deletes ${counted(live, "version")}. ${STAYS_READABLE}`;
  const apply = async () => {
    const { data } = await registry("DELETE", `subjects/${encodeURIComponent(subject)}`);
    location.assign(href(["schemas"]));
    return `Soft-deleted ${counted(data.length, "version")} of ${subject}.`;
  };
  return h(Action, {
    title: `Delete ${subject}`,
    verb: "Delete",
    label: "Delete the subject",
    plan: async () => ({ preview: notice("warning", effect), confirm: subject, apply }),
  });
}

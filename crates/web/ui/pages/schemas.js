// The schema registry: subjects, their versions and how they differ, and a trial of a new one.

import { submit } from "../forms.js";
import { directory } from "../lists.js";
import { adaptTo, useGet } from "../load.js";
import {
  badge,
  Command,
  card,
  empty,
  link,
  loaded,
  Page,
  problem,
  scrolling,
  stats,
  tabs,
} from "../parts.js";
import { table } from "../table.js";
import { commandLine, counted } from "../text.js";
import { useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";
import { highlighted } from "./record.js";
import {
  compatibilityNotice,
  deleteSubject,
  deleteVersion,
  editor,
  FORMATS,
  incompatibilities,
  LEVELS,
  Register,
  setCompatibility,
  successor,
} from "./schema-actions.js";

/** @typedef {Schemas["Schema"]} Version */

const SIGNS = { added: "+", removed: "−", none: " " };
/** Unchanged lines that are shown around a change, and the most lines of a comparison. */
const CONTEXT_LINES = 6;
const MAX_LINES = 5000;

/** @type {Column<Schemas["ListedSubject"]>[]} */
const COLUMNS = [
  { title: "Subject", kind: "grow", cell: (it) => link(["schemas", it.subject]) },
  { title: "Format", cell: (it) => FORMATS[it.format] },
  { title: "Versions", kind: "number wide", cell: (it) => it.versions },
  { title: "Latest", kind: "number", cell: (it) => it.latest_version },
  { title: "Id", kind: "number wide", cell: (it) => it.latest_id },
];

/** @param {{query: Record<string, string>}} props */
export function Subjects({ query: { search = "" } }) {
  const subjects = useGet("/schemas", {}, 30_000);
  adaptTo(subjects.data?.length);
  const none = empty(
    "No schemas yet",
    h("p", null, "Add one here, or let a serializer do it. Its schema.registry.url is:"),
    h("code", null, new URL("..", location.href).href.replace(/\/$/, "")),
  );
  const words = { noun: "subject", search, none, line: "highwater schema list" };
  return h(
    Page,
    { title: "Schemas", actions: h(Register, null) },
    directory(
      subjects,
      words,
      (it) => it.subject,
      (found) => table("Subjects", COLUMNS, found),
    ),
  );
}

/** @param {{name: string, tab?: string, query: Record<string, string>}} props */
export function Subject({ name, tab, query: asked }) {
  const named = `${name}:${asked.version ?? "latest"}`;
  const query = useGet("/schemas/{subject}", { subject: named }, 30_000);
  const { data } = query;
  return h(
    Page,
    {
      title: name,
      section: "Schemas",
      status: data?.is_deleted && badge("soft-deleted", "warning"),
      actions: data && [
        h(Register, { like: data }),
        setCompatibility(data, query.reload),
        deleteVersion(data, query.reload),
        deleteSubject(data),
      ],
    },
    loaded(query, (shown) => [
      figures(shown),
      tabs(
        ["schemas", name],
        tab,
        {
          Schema: () => h("div", { class: "beside" }, text(shown), history(shown, "schema")),
          Changes: () => h("div", { class: "beside" }, changes(shown), history(shown, "changes")),
          "Try a change": () => h(Trial, { key: shown.id, like: shown }),
        },
        { version: asked.version },
      ),
    ]),
    h(Command, { line: commandLine("highwater", "schema", "show", named) }),
  );
}

/** @param {Version} shown */
function figures({ version, versions, id, format, compatibility, mode }) {
  const [level = "", isTransitive] = compatibility.split("_");
  const name = level.charAt(0) + level.slice(1).toLowerCase();
  return stats([
    [
      "Version",
      version,
      `of ${counted(versions.filter((it) => !it.is_deleted).length, "version")}`,
    ],
    ["Id", id, "stored in each record"],
    ["Format", FORMATS[format], mode !== "READWRITE" && `the mode is ${mode}`],
    ["Compatibility", name, `${isTransitive ? "with all versions: " : ""}${LEVELS[level]}`],
  ]);
}

/** @param {Version} shown */
function text({ schema, version, references, referenced_by }) {
  const needed = references.map(({ subject, version }, at) => [
    at > 0 ? ", " : "refers to ",
    link(["schemas", subject], `${subject}:${version}`, { version: String(version) }),
  ]);
  return card(
    `Version ${version}`,
    [
      needed.length > 0 && h("span", null, needed),
      referenced_by.length > 0 && h("span", null, `used by schema id ${referenced_by.join(", ")}`),
    ],
    scrolling("The schema", h("pre", { class: "source" }, highlighted(schema) ?? schema)),
  );
}

/** @param {Version} shown @param {string} tab */
function history({ subject, version: current, versions }, tab) {
  /** @type {Column<Schemas["SchemaVersion"]>[]} */
  const columns = [
    {
      title: "Version",
      kind: "grow",
      cell: ({ version, is_deleted }) => [
        version === current
          ? h("strong", null, `Version ${version}`)
          : link(["schemas", subject, tab], `Version ${version}`, { version: String(version) }),
        is_deleted && [" ", badge("deleted")],
      ],
    },
    { title: "Id", kind: "number", cell: (it) => it.id },
  ];
  return card("History", null, table("Versions", columns, versions.toReversed()));
}

/** @param {Version} shown */
function changes({ subject, version, versions }) {
  if (versions.some((it) => it.version < version)) return h(Changes, { subject, to: version });
  return card("Changes", null, empty("This is the first version"));
}

/** @param {{subject: string, to: number}} props */
function Changes({ subject, to }) {
  const diff = useGet("/schemas/{subject}/diff", { subject, to }, 0);
  /** @param {Schemas["SchemaDiff"]} compared */
  const show = ({ lines }) => {
    /** @param {number} at */
    const isNear = (at) =>
      lines
        .slice(Math.max(0, at - CONTEXT_LINES), at + CONTEXT_LINES + 1)
        .some((it) => it.change !== "none");
    const rows = lines.flatMap(({ change, text }, at) => {
      if (isNear(at)) return [h("span", { class: String(change) }, `${SIGNS[change]} ${text}`)];
      return at === 0 || isNear(at - 1) ? [h("span", { class: "quiet" }, "  …")] : [];
    });
    const rest = rows.length > MAX_LINES && h("span", { class: "quiet" }, "  … and more");
    const pre = h("pre", { class: "source diff" }, rows.slice(0, MAX_LINES), rest);
    return scrolling("The changes", pre);
  };
  const title = diff.data ? `From version ${diff.data.from} to ${to}` : "Changes";
  return card(title, null, loaded(diff, show));
}

/** @param {{like: Version}} props */
function Trial({ like }) {
  const [outcome, setOutcome] = useState(/** @type {Children} */ (null));
  /** @param {Record<string, string>} entered */
  const check = ({ schema }) =>
    incompatibilities(like.subject, successor(like, schema))
      .then(compatibilityNotice, problem)
      .then(setOutcome);
  return card(
    "Check compatibility",
    "nothing is stored",
    h(
      "form",
      { class: "trial", onSubmit: submit(check), onInput: () => setOutcome(null) },
      editor("A new version", like.schema),
      h("div", { class: "actions" }, h("button", { class: "primary" }, "Check")),
    ),
    outcome,
  );
}

// What pages are made of.

import { Failure, isRefusal } from "./api.js";
import { Age, Dated, Updated } from "./freshness.js";
import { href } from "./location.js";
import { sentence, withLocalTimes } from "./text.js";
import { useEffect, useRef, useState } from "./vendor/hooks.js";
import { Fragment, h } from "./vendor/preact.js";

/** @type {Record<string, Tone>} */
const TONES = {
  ok: "good",
  up: "good",
  stable: "good",
  moving: "good",
  warning: "warning",
  waiting: "warning",
  reconciling: "warning",
  critical: "bad",
  down: "bad",
  stuck: "bad",
};

/**
 * @param {{title: string, section?: string, status?: Children, actions?: Children,
 *   children?: Children}} props
 */
export function Page({ title, section, status, actions, children }) {
  const heading = useRef(/** @type {HTMLHeadingElement | null} */ (null));
  useEffect(() => {
    document.title = `${title} · Highwater`;
    heading.current?.focus();
  }, [title]);
  return h(
    Fragment,
    null,
    h(
      "header",
      { class: "top" },
      section && h("a", { class: "back", href: href([section.toLowerCase()]) }, section),
      h("h1", { ref: heading, tabIndex: -1 }, title),
      status,
      h(Updated, null),
      h("div", { class: "actions" }, actions),
    ),
    children,
  );
}

/** @param {string} title @param {Children} aside @param {Children[]} content */
export const card = (title, aside, ...content) =>
  h(
    "section",
    { class: "card" },
    h("header", null, h("h2", null, title), aside && h("div", { class: "aside" }, aside)),
    ...content,
  );

/** A word for a state, in its colour. @param {string} state @param {Tone} [tone] */
export const badge = (state, tone = TONES[state] ?? "plain") =>
  h("span", { class: `badge ${tone}` }, state);

/** @param {string[]} parts @param {Children} [text] @param {Record<string, string>} [query] */
export const link = (parts, text = parts.at(-1), query = {}) =>
  h("a", { href: href(parts, query) }, text);

/**
 * Links to a record.
 * @param {string} topic @param {number | string} partition @param {number | bigint | string} offset
 * @param {string} [text]
 */
export function recordLink(topic, partition, offset, text = `${topic}/${partition}@${offset}`) {
  const query = { partitions: `${partition}`, from: `${offset}`, order: "oldest" };
  return link(["topics", topic], text, query);
}

/** @param {string} text @param {() => void} onClick @param {string} [kind] */
export const button = (text, onClick, kind) =>
  h("button", { type: "button", class: kind, onClick }, text);

/** Buttons side by side. @param {Children[]} buttons */
export const buttonRow = (...buttons) => h("div", { class: "actions" }, ...buttons);

/** Figures at a glance. @param {[string, Children, Children?][]} figures */
export const stats = (figures) =>
  h(
    "dl",
    { class: "stats" },
    figures.map(([name, value, detail]) =>
      h("div", null, h("dt", null, name), h("dd", null, value, h("small", null, detail))),
    ),
  );

/** @param {Tone} tone @param {Children[]} content */
export const notice = (tone, ...content) =>
  h("div", { class: `notice ${tone}`, role: tone === "bad" ? "alert" : "status" }, ...content);

/** A message of the broker, with its commands and names set apart. @param {string} text */
export const prose = (text) =>
  sentence(text)
    .split(/`([^`]+)`|(?<=: )(highwater [^,;]+)/)
    .map(
      (piece, index) => piece && (index % 3 === 0 ? withLocalTimes(piece) : h("code", null, piece)),
    );

/** @param {Error} error */
export function problem(error) {
  const { advice = [], no_effect } = error instanceof Failure ? error.told : {};
  return notice(
    isRefusal(error) ? "warning" : "bad",
    h("p", null, prose(error.message), no_effect === false && " It may have had an effect."),
    advice.map((line) => h("p", { class: "quiet" }, prose(line))),
  );
}

/** Notes of the broker, if there are any. @param {string[]} notes */
export const warnings = (notes) =>
  notes.length > 0 && notice("warning", ...notes.map((note) => h("p", null, prose(note))));

/** @param {Loaded<unknown>} query */
function outOfDate({ at, error }) {
  return h(
    "div",
    { class: "notice warning out-of-date", role: "status" },
    h("b", null, "Out of date: last updated ", h(Age, { at }), " ago. "),
    prose(error?.message ?? "the broker has not responded yet"),
  );
}

/**
 * What a query has found, with its notes and its age. The rest of the page does not wait for it.
 * @template T
 * @param {Loaded<T>} query @param {(data: T) => Children} show
 */
export function loaded(query, show) {
  const { data, error, notes, isStale } = query;
  // Always a Fragment: if the type changed, Preact would mount the following siblings anew.
  if (data === undefined) {
    return h(Fragment, null, error ? problem(error) : h("p", { class: "loading" }, "Loading…"));
  }
  return h(
    Fragment,
    null,
    isStale && outOfDate(query),
    warnings(notes),
    h(Dated, { query }, show(data)),
  );
}

/** Says that there is nothing, and what to do next. @param {string} title @param {Children[]} next */
export const empty = (title, ...next) =>
  h("div", { class: "empty" }, h("strong", null, title), ...next);

/** @param {string} label @param {Children} content */
export const scrolling = (label, content) =>
  h("div", { class: "scrolling", role: "group", "aria-label": label, tabIndex: 0 }, content);

/**
 * Links to the views below `parts`, and the view that is asked for; the first by default.
 * @param {string[]} parts @param {string | undefined} asked @param {Record<string, () => Children>} views
 * @param {Record<string, string | undefined>} [query] What all the views share.
 */
export function tabs(parts, asked, views, query) {
  const slug = (/** @type {string} */ title) => title.toLowerCase().replaceAll(" ", "-");
  const titles = Object.keys(views);
  const shown = titles.find((title) => slug(title) === asked) ?? titles[0] ?? "";
  const links = titles.map((title) =>
    h(
      "a",
      { href: href([...parts, slug(title)], query), "aria-current": title === shown && "page" },
      title,
    ),
  );
  return [h("nav", { class: "tabs", "aria-label": "Views" }, links), views[shown]?.()];
}

/** The same on the command line. @param {{line: string}} props */
export function Command({ line }) {
  const [copied, setCopied] = useState("");
  const copy = () => navigator.clipboard.writeText(line).then(() => setCopied(line));
  return h(
    "div",
    { class: "command" },
    h("code", null, line),
    "clipboard" in navigator && button(copied === line ? "Copied" : "Copy", copy, "slight"),
  );
}

// The search form of a topic, and the requests that its entries stand for.

import { choice, field, positionField, submit } from "../forms.js";
import { href } from "../location.js";
import { notice, prose } from "../parts.js";
import { absolute } from "../times.js";
import { Fragment, h } from "../vendor/preact.js";

const [NEWEST, OLDEST] = ["Newest first", "Oldest first"];
/** The fields that narrow a search, by their names in the address. */
export const SEARCH_FIELDS = [
  "text",
  "where",
  "key",
  "field",
  "header",
  "partitions",
  "from",
  "to",
];

/**
 * `from` is the older end of the range and is included. `to` is the newer end and is excluded.
 * @typedef {{filter: Values, from?: string, to?: string}} Search
 */

/**
 * Fails if a time cannot be read.
 * @param {string} topic @param {Record<string, string | undefined>} asked
 * @returns {Search}
 */
export function searchOf(topic, { text, where, key, field, header, partitions, from, to }) {
  // Headers are written as `name: value` elsewhere, but the broker would search for the space too.
  const exactHeader = header?.replace(/^([^:]*): /, "$1:");
  return {
    filter: {
      topic,
      where,
      contains: text,
      key,
      header: exactHeader,
      field,
      partitions,
      decode: true,
    },
    from: absolute(from),
    to: absolute(to),
  };
}

/**
 * The API's `from` and `until` follow the direction of reading.
 * @param {Search} search
 * @param {boolean} backward
 */
export function readParameters({ filter, from, to }, backward) {
  if (backward) return { ...filter, from: to, until: from, backward };
  return { ...filter, from, until: to };
}

/**
 * Why a search was refused, in terms of the form. A wrong condition is shown with its position
 * marked.
 * @param {Error} error @param {Record<string, string>} asked
 */
function refusal(error, { where = "", order }) {
  const [from, until] = order === "oldest" ? ["From", "To"] : ["To", "From"];
  /** @type {Record<string, string>} */
  const labels = { from, until, where: "Where", field: "JSON field", partitions: "Partitions" };
  const message = error.message.replace(
    /`(from|until|where|field|partitions)`/g,
    (_, name) => `"${labels[name]}"`,
  );
  const position = Number(/^`where` is invalid at character (\d+)/.exec(error.message)?.[1]);
  const characters = [...where, " "];
  const marked =
    position > 0 &&
    h(
      "pre",
      { class: "condition" },
      characters.slice(0, position - 1).join(""),
      h("mark", null, characters[position - 1]),
      characters.slice(position).join(""),
    );
  return notice("bad", h("p", null, prose(message)), marked);
}

/**
 * @param {{topic: string, asked: Record<string, string>, error?: Error, onRepeat: () => void}}
 *   props
 *   `onRepeat` runs when the search in the address is submitted again.
 */
export function SearchForm({ topic, asked, error, onRepeat }) {
  const displays = { keys: asked.keys, values: asked.values };
  /** @param {Record<string, string>} entered */
  const onSearch = (entered) => {
    const order = entered.order === OLDEST ? "oldest" : "";
    const next = href(["topics", topic], { ...entered, order, ...displays });
    if (next === location.hash) onRepeat();
    location.assign(next);
  };
  /** @param {string} name @param {string} [placeholder] */
  const entry = (name, placeholder) => ({ defaultValue: asked[name], placeholder });
  const key = JSON.stringify([...SEARCH_FIELDS, "order"].map((name) => asked[name]));
  const form = h(
    "form",
    { key, class: "filters", role: "search", onSubmit: submit(onSearch) },
    field("Contains", "text", { type: "search", ...entry("text", "any text  ( / )") }),
    field("Where", "where", entry("where", "total > 100 AND region = 'EU'")),
    field("Key", "key", entry("key")),
    field("JSON field", "field", entry("field", "user.id=42")),
    field("Header", "header", entry("header", "name:value")),
    h("div", { class: "break" }),
    field("Partitions", "partitions", entry("partitions", "all")),
    positionField("From", "from", entry("from", "start, @-1h or an offset")),
    positionField("To", "to", entry("to", "end, @10:00 or an offset")),
    choice("Order", "order", [NEWEST, OLDEST], asked.order === "oldest" ? OLDEST : NEWEST),
    h(
      "div",
      { class: "actions" },
      h("button", null, "Search"),
      SEARCH_FIELDS.some((name) => asked[name]) &&
        h("a", { href: href(["topics", topic], displays) }, "Clear"),
    ),
  );
  return h(Fragment, null, form, error && refusal(error, asked));
}

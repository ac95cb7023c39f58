// Lists in cards. A list says when ACLs may have removed rows from it.

import { setQuery } from "./location.js";
import { Command, card, empty, loaded } from "./parts.js";
import { Session } from "./session.js";
import { counted } from "./text.js";
import { useContext } from "./vendor/hooks.js";
import { Fragment, h } from "./vendor/preact.js";

/** A field that keeps its text in the address, as `search`. @param {string} label @param {string} text */
export const search = (label, text) =>
  h("input", {
    type: "search",
    placeholder: `${label}  ( / )`,
    "aria-label": label,
    defaultValue: text,
    onInput: (event) => setQuery({ search: event.currentTarget.value }),
  });

/**
 * The rows whose text has every word of a search.
 * @template T
 * @param {T[]} rows @param {string} search @param {(row: T) => string} textOf
 */
export function matching(rows, search, textOf) {
  const words = search.toLowerCase().split(" ");
  return rows.filter((row) => {
    const text = textOf(row).toLowerCase();
    return words.every((word) => text.includes(word));
  });
}

/**
 * A query with only the rows of one broker, or with all rows if no broker is given.
 * @template {{broker: number | null}} T
 * @param {Loaded<T[]>} query @param {number | undefined} broker
 * @returns {Loaded<T[]>}
 */
export function rowsOf(query, broker) {
  if (broker === undefined) return query;
  return { ...query, data: query.data?.filter((row) => row.broker === broker) };
}

/** @param {{noun: string, isEmpty: boolean, children?: Children}} props */
function FilteredByAcls({ noun, isEmpty, children }) {
  const { isRestricted } = useContext(Session);
  return h(
    Fragment,
    null,
    isRestricted && isEmpty ? empty(`No ${noun}s that you may see`) : children,
    isRestricted &&
      h("footer", null, `This list has only the ${noun}s that your ACLs allow you to describe.`),
  );
}

/**
 * A list in a card, with its command line.
 * @template T
 * @param {Loaded<T[]>} query
 * @param {{title: string, line?: string, none: Children, aside?: Children, noun?: string}} words
 *   `noun` names the rows of a list from which the broker omits what the user may not describe.
 * @param {(rows: T[]) => Children} show
 */
export function listing(query, { title, line, none, aside, noun }, show) {
  const nothing = typeof none === "string" ? empty(none) : none;
  const list = loaded(query, (rows) => {
    const isEmpty = rows.length === 0;
    const content = isEmpty ? nothing : show(rows);
    return noun ? h(FilteredByAcls, { noun, isEmpty }, content) : content;
  });
  return h(Fragment, null, card(title, aside, list), line && h(Command, { line }));
}

/**
 * The same for things with names, which are counted and can be searched.
 * @template T
 * @param {Loaded<T[]>} query
 * @param {{noun: string, search: string, line: string, none: Children}} words
 * @param {(row: T) => string} textOf @param {(rows: T[]) => Children} show
 */
export function directory(query, { noun, search: text, line, none }, textOf, show) {
  const title = query.data ? counted(query.data.length, noun) : `All ${noun}s`;
  const aside = search(`Find a ${noun}`, text);
  return listing(query, { title, line, none, aside, noun }, (all) => {
    const found = matching(all, text, textOf);
    return found.length > 0 ? show(found) : empty(`No ${noun} matches the search`);
  });
}

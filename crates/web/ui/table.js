// Tables, with pages, sorting and explanations of their columns.

import { button, scrolling } from "./parts.js";
import { count } from "./text.js";
import { useState } from "./vendor/hooks.js";
import { Fragment, h } from "./vendor/preact.js";

const PAGE_ROWS = 25;
const collator = new Intl.Collator("en", { numeric: true });

/** @typedef {{title: string, isDescending: boolean}} Order */

/** @template T @param {Column<T>[]} columns @param {T} row */
export const cells = (columns, row) =>
  columns.map(({ cell, kind }) => h("td", { class: kind }, cell(row)));

/** The largest numbers come first, and names from A to Z. @param {Column<unknown>} column */
const firstOrder = ({ title, kind = "" }) => ({ title, isDescending: kind.includes("number") });

/** @typedef {{order?: Order, onSort: (order: Order) => void}} Sorting */

/** @param {Column<unknown>} column @param {Sorting} [sorting] */
function heading(column, sorting) {
  const { title, kind, sortBy } = column;
  if (!sortBy || !sorting) return h("th", { class: kind, scope: "col" }, title);
  const order = sorting.order?.title === title ? sorting.order : undefined;
  const next = order ? { title, isDescending: !order.isDescending } : firstOrder(column);
  const direction = order && (order.isDescending ? "descending" : "ascending");
  return h(
    "th",
    { class: kind, scope: "col", "aria-sort": direction },
    button(title, () => sorting.onSort(next), "sort"),
  );
}

/**
 * A table around rows that are already drawn.
 * @param {string} label @param {Column<unknown>[]} columns @param {Children} rows
 * @param {Sorting} [sorting]
 */
export function frame(label, columns, rows, sorting) {
  const headings = columns.map((column) => heading(column, sorting));
  const head = h("thead", null, h("tr", null, headings));
  return scrolling(label, h("table", null, head, h("tbody", null, rows)));
}

/** @param {Column<unknown>[]} columns */
function legend(columns) {
  const explained = columns.filter(({ help }) => help);
  if (explained.length === 0) return null;
  const entries = explained.map(({ title, help }) => [h("dt", null, title), h("dd", null, help)]);
  return h("details", null, h("summary", null, "What the columns mean"), h("dl", null, entries));
}

/** @param {unknown[]} rows @param {Column<unknown>[]} columns @param {Order} [order] */
function sorted(rows, columns, order) {
  const sortBy = columns.find(({ title }) => title === order?.title)?.sortBy;
  if (!sortBy) return rows;
  const sign = order?.isDescending ? -1 : 1;
  return rows.toSorted((first, second) => {
    const a = sortBy(first);
    const b = sortBy(second);
    if (typeof a === "number" && typeof b === "number") return sign * (a - b);
    return sign * collator.compare(String(a), String(b));
  });
}

/**
 * A table of any length, a page at a time.
 * @template T
 * @param {string} label @param {Column<T>[]} columns @param {T[]} rows
 * @param {(row: T) => Children} [draw] Makes a row, in place of the columns' cells.
 */
export function table(label, columns, rows, draw = (row) => h("tr", null, cells(columns, row))) {
  return h(Table, { key: label, label, columns, rows, draw });
}

/**
 * @param {{label: string, columns: Column<unknown>[], rows: unknown[],
 *   draw(row: unknown): Children}} props
 */
function Table({ label, columns, rows, draw }) {
  const firstSort = columns.find((column) => column.isFirstSort);
  const [order, setOrder] = useState(firstSort && firstOrder(firstSort));
  const [wanted, setStart] = useState(0);
  const total = rows.length;
  const start = wanted < total ? wanted : 0;
  const end = Math.min(start + PAGE_ROWS, total);
  /** @param {Order} next */
  const onSort = (next) => {
    setOrder(next);
    setStart(0);
  };
  /** @param {string} text @param {number} to */
  const turn = (text, to) =>
    h(
      "button",
      { type: "button", disabled: to < 0 || to >= total, onClick: () => setStart(to) },
      text,
    );
  const page = sorted(rows, columns, order).slice(start, end);
  return h(
    Fragment,
    null,
    frame(label, columns, page.map(draw), { order, onSort }),
    total > PAGE_ROWS &&
      h(
        "footer",
        null,
        h("span", null, `${count(start + 1)}–${count(end)} of ${count(total)}`),
        h("div", { class: "actions" }, turn("Previous", start - PAGE_ROWS), turn("Next", end)),
      ),
    legend(columns),
  );
}

// Charts. They stretch to their place, so their labels are HTML beside the drawing.

import { time } from "./text.js";
import { useState } from "./vendor/hooks.js";
import { h } from "./vendor/preact.js";

/** @param {Children} content */
const drawing = (content) =>
  h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": true }, content);

/** @param {Children[]} labels */
const axis = (...labels) =>
  h(
    "div",
    { class: "axis" },
    labels.map((it) => h("span", null, it)),
  );

/**
 * Values over the time that this tab has seen.
 * @param {{series: Record<string, Point[]>, format: (value: number) => string}} props
 */
export function Lines({ series, format }) {
  const [pointer, setPointer] = useState(/** @type {number | null} */ (null));
  const all = Object.values(series).flat();
  const end = Math.max(0, ...all.map(([at]) => at)) || Date.now();
  const start = Math.min(end - 30_000, ...all.map(([at]) => at));
  const most = Math.max(0, ...all.map(([, value]) => value));
  const x = (/** @type {number} */ at) => (100 * (at - start)) / (end - start);
  const y = (/** @type {number} */ value) => 99 - (91 * value) / (most || 1);
  /** @param {Point[]} points */
  const pointed = (points) => points.findLast(([at]) => x(at) <= (pointer ?? 100) + 1) ?? points[0];
  const lines = Object.values(series).map((points, index) => {
    const path = points.map(([at, value]) => `${x(at)},${y(value)}`).join("L");
    const [first, last] = [points[0], points.at(-1)];
    if (!first || !last) return null;
    return h(
      "g",
      { class: `series-${index}` },
      h("path", { class: "area", d: `M${x(first[0])},100L${path}L${x(last[0])},100Z` }),
      h("path", { class: "line", d: `M${path}` }),
      h("path", { class: "line dot", d: `M${x(last[0])},${y(last[1])}h0` }),
    );
  });
  const legend = Object.entries(series).map(([name, points], index) => {
    const value = pointed(points)?.[1];
    const shown = h("b", null, value === undefined ? "–" : format(value));
    return h("span", { class: `series-${index}` }, name, " ", shown);
  });
  /** @param {PointerEvent & {currentTarget: HTMLElement}} event */
  const onPointerMove = (event) => {
    const { left, width } = event.currentTarget.getBoundingClientRect();
    setPointer((100 * (event.clientX - left)) / width);
  };
  return h(
    "figure",
    { class: "chart" },
    h("figcaption", null, legend, h("small", null, `peak ${format(most)}`)),
    h(
      "div",
      { class: "plot", onPointerMove, onPointerLeave: () => setPointer(null) },
      drawing([
        h("path", { class: "grid", d: "M0,8H100M0,53.5H100" }),
        lines,
        pointer !== null && h("path", { class: "grid", d: `M${pointer},0V100` }),
      ]),
    ),
    axis(...[start, (start + end) / 2, end].map((at) => time(Math.round(at)).slice(11, 19))),
  );
}

/**
 * @param {{label: string, bars: {value: number, title: string, onClick?: () => void}[],
 *   ends: [string, string]}} props
 */
export function Columns({ label, bars, ends }) {
  const most = Math.max(1, ...bars.map((bar) => bar.value));
  const width = 100 / bars.length;
  const columns = bars.map(({ value, title, onClick }, index) => {
    const height = value > 0 ? Math.max(2, (100 * value) / most) : 0;
    return h(
      "g",
      { class: onClick ? "column pickable" : "column", onClick },
      h("title", null, title),
      h("rect", { class: "slot", x: index * width, width, height: 100 }),
      h("rect", { x: (index + 0.1) * width, width: 0.8 * width, y: 100 - height, height }),
    );
  });
  return h(
    "figure",
    { class: "chart low", "aria-label": label },
    h("div", { class: "plot" }, drawing(columns)),
    axis(ends[0], label, ends[1]),
  );
}

/**
 * A bar in a table, beside the figure that it shows.
 * @param {number} share Of the cell's width. @param {number} [indent] The same.
 */
export function meter(share, indent = 0) {
  const style = { width: `${100 * (share || 0)}%`, marginLeft: `${100 * (indent || 0)}%` };
  return h("div", { class: "meter" }, share > 0 && h("div", { style }));
}

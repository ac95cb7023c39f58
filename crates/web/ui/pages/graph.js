// Draws an app: topics and stages from left to right, in the order in which records pass them.

import { href } from "../location.js";
import { counted, time } from "../text.js";
import { h } from "../vendor/preact.js";

const [LINE, PADDING, GAP, CHAR] = [20, 12, 44, 7.4];
const MAX_CHARS = 44;

/**
 * @typedef {{id: string, lines: [string, string][], topic?: string, from: string[],
 *   column: number, x: number, y: number, width: number, height: number}} Box
 */

/** The lowest watermark of some tasks, if one has any. @param {Schemas["Task"][]} tasks */
export function watermark(tasks) {
  const known = tasks.flatMap((task) => task.watermark_ms ?? []);
  if (known.length === 0) return undefined;
  const lowest = Math.min(...known.map(Number));
  if (Number.isSafeInteger(lowest)) return time(lowest).slice(0, 19);
  return lowest > 0 ? "end of time" : undefined;
}

/** The steps of a stage, a line for each branch. @param {Schemas["Stage"]} stage */
function branches({ steps, edges }) {
  /** @type {string[]} */
  const lines = [];
  steps.forEach((step, index) => {
    const from = edges?.[index] ?? (index > 0 ? [index - 1] : []);
    const longer = `${lines.at(-1)} → ${step}`;
    if (from.join() === `${index - 1}` && longer.length <= MAX_CHARS) lines.splice(-1, 1, longer);
    else
      lines.push(from.length > 0 ? `${from.map((at) => steps[at]).join(" + ")} → ${step}` : step);
  });
  return lines;
}

/** @param {Schemas["App"]} app */
function boxesOf({ stages, tasks }) {
  /** @type {Map<string, Box>} */
  const boxes = new Map();
  /** @param {string} id @param {[string, string][]} lines @param {string} [topic] */
  const add = (id, lines, topic) => {
    const chars = Math.min(MAX_CHARS, Math.max(...lines.map(([text]) => text.length)));
    const size = { width: chars * CHAR + 2 * PADDING, height: lines.length * LINE + PADDING };
    const box = boxes.get(id) ?? { id, lines, topic, from: [], column: 0, x: 0, y: 0, ...size };
    boxes.set(id, box);
    return box;
  };
  const topic = (/** @type {string} */ name) => add(`topic ${name}`, [[name, ""]], name);
  for (const stage of stages) {
    const from = stage.inputs.map((input) => topic(input.topic).id);
    const lowest = watermark(tasks.filter((task) => task.stage === stage.name));
    /** @type {[string, string][]} */
    const lines = [[`${stage.name} · ${counted(stage.tasks, "task")}`, "title"]];
    for (const branch of branches(stage)) lines.push([branch, ""]);
    if (lowest) lines.push([`≥ ${lowest}`, "mark"]);
    const box = add(`stage ${stage.name}`, lines);
    box.from.push(...from);
    for (const output of stage.outputs) topic(output).from.push(box.id);
  }
  return boxes;
}

/** Gives each box its place, and returns the size of the whole. @param {Map<string, Box>} boxes */
function arrange(boxes) {
  const seen = new Set();
  /** An app may read what it writes, so each box is entered once. @param {Box} box @returns {number} */
  const rank = (box) => {
    if (seen.has(box)) return box.column;
    seen.add(box);
    box.column = Math.max(-1, ...box.from.flatMap((id) => boxes.get(id) ?? []).map(rank)) + 1;
    return box.column;
  };
  const all = [...boxes.values()];
  const columns = [...Array(Math.max(...all.map(rank)) + 1).keys()].map((column) =>
    all.filter((box) => box.column === column),
  );
  const heightOf = (/** @type {Box[]} */ column) =>
    column.reduce((sum, it) => sum + it.height + LINE, -LINE);
  const height = Math.max(...columns.map(heightOf)) + 2;
  let x = 1;
  for (const column of columns) {
    let y = (height - heightOf(column)) / 2;
    for (const box of column) {
      Object.assign(box, { x, y });
      y += box.height + LINE;
    }
    x += Math.max(0, ...column.map((box) => box.width)) + GAP;
  }
  return { width: x - GAP + 1, height };
}

/** @param {Schemas["App"]} app */
export function graph(app) {
  const boxes = boxesOf(app);
  const size = arrange(boxes);
  const edges = [...boxes.values()].flatMap((to) =>
    to.from
      .flatMap((id) => boxes.get(id) ?? [])
      .map((from) => {
        const [x1, y1, x2, y2] = [
          from.x + from.width,
          from.y + from.height / 2,
          to.x - 1,
          to.y + to.height / 2,
        ];
        const bend = GAP / 2;
        return h("path", {
          d: `M${x1},${y1}C${x1 + bend},${y1} ${x2 - bend},${y2} ${x2},${y2}m-6,-4l6,4l-6,4`,
        });
      }),
  );
  const drawn = [...boxes.values()].map(({ lines, topic, x, y, width, height }) => {
    const texts = lines.map(([text, kind], index) => {
      const shown = text.length > MAX_CHARS ? `${text.slice(0, MAX_CHARS - 1)}…` : text;
      return h("text", { class: kind, x: x + PADDING, y: y + (index + 1) * LINE }, shown);
    });
    const shape = h("rect", { x, y, width, height, rx: topic ? height / 2 : 8 });
    if (!topic) return h("g", null, shape, texts);
    return h("a", { href: href(["topics", topic]), "aria-label": `Topic ${topic}` }, shape, texts);
  });
  return h("svg", { class: "graph", ...size }, edges, drawn);
}

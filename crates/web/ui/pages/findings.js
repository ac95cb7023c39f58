// Findings, and the causes that the broker gives for the state of a group.

import { prose } from "../parts.js";
import { count } from "../text.js";
import { h } from "../vendor/preact.js";

const WORST_FIRST = ["stuck", "waiting", "moving"];

/** @param {Children} state @param {Children} subject @param {string} explanation */
export const finding = (state, subject, explanation) =>
  h("li", null, state, h("div", null, h("b", null, subject), h("p", null, prose(explanation))));

/**
 * One line for each cause, the worst first. A line describes a single partition, so the partition
 * with the largest lag stands for the others.
 * @param {Schemas["Explanation"][]} lines @param {Schemas["Group"]} [group]
 */
export function causesOf(lines, group) {
  /** @param {{topic: string | null, partition: number | null}} it */
  const place = (it) => `${it.topic}/${it.partition}`;
  const lags = new Map();
  for (const it of group?.partitions ?? []) lags.set(place(it), it.lag);
  for (const it of group?.queues ?? []) lags.set(place(it), it.state?.lag);
  /** @param {Schemas["Explanation"]} line */
  const lag = (line) => lags.get(place(line)) ?? 0;
  /** @param {Schemas["Explanation"]} line */
  const rank = (line) => WORST_FIRST.indexOf(line.progress);
  const sorted = lines.toSorted((a, b) => rank(a) - rank(b) || lag(b) - lag(a));
  const firsts = sorted.filter((line) => sorted.find((it) => it.cause === line.cause) === line);
  return firsts.map((line) => {
    const others = lines.filter((it) => it.cause === line.cause).length - 1;
    const name = line.partition === null ? (line.topic ?? line.member ?? "The group") : place(line);
    const subject = others > 0 ? `${name} (and ${count(others)} more with this cause)` : name;
    return { line, subject };
  });
}

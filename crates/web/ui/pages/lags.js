// The lag of many groups. The list of groups has no lag, so each group costs a request.

import { get, isNoResponse } from "../api.js";
import { estimate, span } from "../text.js";

const MAX_GROUPS = 100;
/** Browsers open six connections to a broker, and the rest of the page needs some. */
const REQUESTS_AT_ONCE = 3;
/**
 * A group with an offline partition takes seconds, and many such groups must not block the rest.
 */
const TIME_LIMIT_MS = 20_000;

/**
 * Describes at most `MAX_GROUPS` groups, those with members first. Groups that fail are left out.
 * @param {Schemas["ListedGroup"][]} groups @param {AbortSignal} signal
 */
export async function describeGroups(groups, signal) {
  const chosen = groups.toSorted((a, b) => b.members - a.members).slice(0, MAX_GROUPS);
  const queue = chosen.values();
  /** @type {Map<string, Schemas["Group"]>} */
  const described = new Map();
  const deadline = AbortSignal.any([signal, AbortSignal.timeout(TIME_LIMIT_MS)]);
  const work = async () => {
    for (const { group } of queue) {
      try {
        const { data } = await get("/groups/{group}", { group, no_configs: true }, deadline);
        described.set(group, data);
      } catch (error) {
        if (deadline.aborted) return;
        if (isNoResponse(error)) throw error;
      }
    }
  };
  await Promise.all(Array.from({ length: REQUESTS_AT_ONCE }, work));
  return described;
}

/**
 * The columns for the lag of a group, a topic or a partition. An unknown lag sorts below 0.
 * @template T
 * @param {(row: T) => {lag: number | null, lag_accuracy?: string, lag_seconds: number | null} |
 *   undefined} lagOf
 * @returns {Column<T>[]}
 */
export const lagColumns = (lagOf) => [
  {
    title: "Lag",
    kind: "number",
    isFirstSort: true,
    sortBy: (row) => lagOf(row)?.lag ?? -1,
    cell: (row) => estimate(lagOf(row)?.lag, lagOf(row)?.lag_accuracy),
  },
  {
    title: "Time lag",
    kind: "number wide",
    sortBy: (row) => lagOf(row)?.lag_seconds ?? -1,
    cell: (row) => span(lagOf(row)?.lag_seconds),
  },
];

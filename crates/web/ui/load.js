// Hooks that ask the API, and keep asking while the page is visible.

import { get, isRefusal } from "./api.js";
import { useEffect, useState } from "./vendor/hooks.js";

/** The default pause between two answers to a query, in milliseconds. */
export const REFRESH_MS = 5000;
export const SOON_MS = 1500;
/** How late an answer may be before the previous answer counts as stale. */
const GRACE_MS = 10_000;
/** The same when a hidden tab becomes visible, and its data is already old. */
const MIN_GRACE_MS = 1000;
const MAX_POINTS = 240;
const MAX_SERIES = 200;

let slowness = 1;

/**
 * Makes all pauses longer in a large cluster, where a list of topics or groups costs more.
 * @param {number | undefined} names How many of them there are.
 */
export function adaptTo(names = 0) {
  slowness = Math.max(slowness, Math.min(4, names / 1000));
}

/**
 * Resolves after `ms`, or later when the page is visible again; at once if `signal` aborts.
 * @param {number} ms @param {AbortSignal} signal
 */
export async function pause(ms, signal) {
  const timer = new AbortController();
  setTimeout(() => timer.abort(), ms);
  await next(AbortSignal.any([signal, timer.signal]));
  while (document.hidden && !signal.aborted) await next(signal, "visibilitychange");
}

/** @param {AbortSignal} signal @param {string} [event] Of the document. @returns {Promise<void>} */
function next(signal, event) {
  return new Promise((resolve) => {
    const end = () => {
      signal.removeEventListener("abort", end);
      resolve();
    };
    if (signal.aborted) return end();
    signal.addEventListener("abort", end);
    if (event) document.addEventListener(event, end, { once: true, signal });
  });
}

/**
 * Runs `ask` now, and again `every` milliseconds after each answer; 0: never again.
 * @template T
 * @param {unknown} key What `ask` depends on, as JSON.
 * @param {(signal: AbortSignal) => Promise<{data: T, notes: string[]}>} ask
 * @param {number} every
 * @param {number} [first] The first pause. A short one gives a rate or a chart its second point.
 * @returns {Loaded<T>}
 */
export function useLoaded(key, ask, every, first = every) {
  const id = JSON.stringify(key);
  /** @type {Omit<Loaded<T>, "reload"> & {id: string}} */
  const fresh = { id, notes: [], at: 0, isStale: false };
  const [state, setState] = useState(fresh);
  const [round, setRound] = useState(0);
  useEffect(() => {
    const control = new AbortController();
    const { signal } = control;
    /** @param {Partial<Loaded<T>>} changes */
    const update = (changes) => {
      if (!signal.aborted) setState((old) => ({ ...(old.id === id ? old : fresh), ...changes }));
    };
    (async () => {
      let wait = first < every ? first : undefined;
      let staleAt = Date.now() + GRACE_MS;
      do {
        const began = Date.now();
        const patience = Math.max(MIN_GRACE_MS, staleAt - began);
        const overdue = setTimeout(() => update({ isStale: true }), patience);
        const outcome = await ask(signal).then(
          (answer) => ({ ...answer, error: undefined, at: Date.now(), isStale: false }),
          (/** @type {Error} */ error) => ({ error, isStale: true }),
        );
        clearTimeout(overdue);
        update(outcome);
        // Each refusal is a line in the audit log.
        if (isRefusal(outcome.error)) return;
        const pauseMs = wait ?? every * slowness;
        const tookMs = Date.now() - began;
        staleAt = Date.now() + pauseMs + tookMs + GRACE_MS;
        await pause(pauseMs, signal);
        wait = undefined;
      } while (every > 0 && !signal.aborted);
    })();
    return () => control.abort();
  }, [id, round]);
  return { ...(state.id === id ? state : fresh), reload: () => setRound((old) => old + 1) };
}

/**
 * @template {PathOf<"get">} P
 * @param {P} path @param {Values} [values] @param {number} [every] @param {number} [first]
 */
export function useGet(path, values = {}, every = REFRESH_MS, first = every) {
  return useLoaded([path, values], (signal) => get(path, values, signal), every, first);
}

/** @type {Map<string, Point[]>} */
const histories = new Map();

/**
 * Adds a value to what this tab has seen under `name`, and returns all of that.
 * @param {string} name @param {number} at @param {number | null | undefined} value
 */
export function remember(name, at, value) {
  const points = histories.get(name) ?? [];
  if (typeof value === "number" && at > (points.at(-1)?.[0] ?? 0)) points.push([at, value]);
  if (points.length > MAX_POINTS) points.shift();
  histories.delete(name);
  histories.set(name, points);
  if (histories.size > MAX_SERIES) histories.delete(histories.keys().next().value ?? "");
  return points;
}

/** How fast a growing value rose between its points, per second. @param {Point[]} points */
export function rates(points) {
  return points.slice(1).map(([at, value], index) => {
    const [then, before] = points[index] ?? [0, 0];
    return /** @type {Point} */ ([at, (Math.max(0, value - before) * 1000) / (at - then)]);
  });
}

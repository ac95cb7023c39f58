// The age of the data on a page. Data that could not be refreshed turns grey.

import { span, time, ZONE } from "./text.js";
import { useEffect, useState } from "./vendor/hooks.js";
import { h } from "./vendor/preact.js";

/** When each piece of data on the page arrived. @type {Set<{at: number}>} */
const arrivals = new Set();
const changes = new EventTarget();

/** The class that greys what a query has found. @param {Loaded<unknown>} query */
export const staleClass = (query) => (query.isStale ? "stale" : "");

/** Wraps what a query has found. @param {{query: Loaded<unknown>, children?: Children}} props */
export function Dated({ query, children }) {
  useEffect(() => {
    const arrival = { at: query.at };
    arrivals.add(arrival);
    changes.dispatchEvent(new Event("change"));
    return () => {
      arrivals.delete(arrival);
      changes.dispatchEvent(new Event("change"));
    };
  }, [query.at]);
  return h("div", { class: `dated ${staleClass(query)}` }, children);
}

/** When the oldest data on the page arrived. */
export function Updated() {
  const [oldest, setOldest] = useState(Infinity);
  useEffect(() => {
    const update = () => setOldest(Math.min(...[...arrivals].map(({ at }) => at)));
    changes.addEventListener("change", update);
    update();
    return () => changes.removeEventListener("change", update);
  }, []);
  if (oldest === Infinity) return null;
  return h("small", { class: "updated" }, `Updated ${time(oldest).slice(11, 19)} (${ZONE})`);
}

/** The time since `at`, which keeps counting. @param {{at: number}} props */
export function Age({ at }) {
  const [now, setNow] = useState(Date.now());
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  // A screen reader must not announce every second.
  return h("span", { "aria-live": "off" }, span(Math.round((now - at) / 1000)));
}

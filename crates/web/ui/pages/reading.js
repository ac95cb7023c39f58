// Hooks that read records: page by page, and as they come.

import { Failure, get, parse, tail } from "../api.js";
import { pause } from "../load.js";
import { useEffect, useRef, useState } from "../vendor/hooks.js";

const PAGE_RECORDS = 50;
/** The most that a page keeps of the records that have come. */
const MAX_LIVE = 100;
/** A tail is read no faster, so that a busy topic does not take the browser's processor. */
const TAIL_PAUSE_MS = 200;
const RECONNECT_MS = 3000;
/** Retention can make gaps without end in a tail that is slower than its topic. */
const MAX_TAIL_NOTES = 10;

/**
 * Reads the first page, and further pages on request. Keeps all records and notes, because the list
 * and its export must not lack any.
 * @param {Values} values They must not change.
 * @param {string | undefined} round Reading starts over when it changes, and waits while it is
 *   undefined.
 */
export function usePages(values, round) {
  /**
   * @type {{records: Schemas["Record"][], last?: Schemas["Page"], notes: string[],
   *   error?: Error, isBusy: boolean, beganAt: number}}
   */
  const fresh = { records: [], notes: [], isBusy: true, beganAt: Date.now() };
  const [state, setState] = useState(fresh);
  const control = useRef(new AbortController());
  /** @param {typeof fresh} before */
  const readAfter = async (before) => {
    const { signal } = control.current;
    setState({ ...before, isBusy: true, error: undefined });
    const next = { ...values, limit: PAGE_RECORDS, cursor: before.last?.cursor };
    const after = await get("/topics/{topic}/records", next, signal).then(
      ({ data, notes }) => ({
        beganAt: before.beganAt,
        records: [...before.records, ...data.records],
        last: data,
        notes: [...new Set([...before.notes, ...notes])],
      }),
      (/** @type {Error} */ error) => ({ ...before, error }),
    );
    if (!signal.aborted) setState({ ...after, isBusy: false });
  };
  useEffect(() => {
    control.current = new AbortController();
    if (round !== undefined) readAfter({ ...fresh, beganAt: Date.now() });
    return () => control.current.abort();
  }, [round]);
  return { ...state, readOn: () => readAfter(state) };
}

/** @param {{partition: number, from: number, to: number, reason: string}} gap */
function gapNote({ partition, from, to, reason }) {
  if (to < from) {
    return `partition ${partition} ends before offset ${from}, so the live view continues at ${to}`;
  }
  const why =
    reason === "OFFSET_OUT_OF_RANGE" ? "were deleted first" : `cannot be read (${reason})`;
  return `the live view lacks offsets ${from} to ${to - 1} of partition ${partition}, which ${why}`;
}

/**
 * @typedef {object} Live
 * @property {Schemas["Record"][]} records The newest that have arrived, newest first.
 * @property {number} received How many have arrived.
 * @property {string[]} notes
 * @property {boolean} [hasBegun] Every record that is produced from then on will arrive.
 * @property {Error} [error]
 */

/** @param {Live} old @param {{event?: string, data?: string}[]} events @returns {Live} */
function withEvents(old, events) {
  /** @type {Schemas["Record"][]} */
  const arrived = [];
  const notes = new Set(old.notes);
  for (const { event, data } of events) {
    if (!data) continue;
    if (!event) arrived.push(parse(data));
    if (event === "gap") notes.add(gapNote(parse(data)));
    if (event === "note") notes.add(parse(data).message);
  }
  // After a pause the partitions catch up in any order, so the last to arrive are not the newest.
  const records = [...arrived.reverse(), ...old.records];
  records.sort((a, b) => Number(b.timestamp) - Number(a.timestamp));
  return {
    records: records.slice(0, MAX_LIVE),
    received: old.received + arrived.length,
    notes: [...notes].slice(-MAX_TAIL_NOTES),
    hasBegun: true,
  };
}

/**
 * Follows a topic from its end. Continues where it was after a lost connection, a pause, or a time
 * in which the page was hidden.
 * @param {Values} values They must not change. @param {boolean} isOn
 */
export function useTail(values, isOn) {
  const [state, setState] = useState(/** @type {Live} */ ({ records: [], received: 0, notes: [] }));
  const cursor = useRef("");
  /** @param {AbortSignal} signal */
  const follow = async (signal) => {
    for await (const events of tail({ ...values, cursor: cursor.current }, signal)) {
      cursor.current = events.at(-1)?.id ?? cursor.current;
      if (events.some((it) => it.data)) setState((old) => withEvents(old, events));
      const failure = events.find((it) => it.event === "failure");
      if (failure) throw new Failure(200, parse(failure.data ?? "{}"));
      if (document.hidden) return;
      await pause(TAIL_PAUSE_MS, signal);
    }
    throw new Error("the broker has ended the live view; the console is reconnecting");
  };
  useEffect(() => {
    const control = new AbortController();
    (async () => {
      while (isOn && !control.signal.aborted) {
        const connection = new AbortController();
        await follow(AbortSignal.any([control.signal, connection.signal])).catch((error) => {
          if (!control.signal.aborted) setState((old) => ({ ...old, error }));
        });
        connection.abort();
        await pause(RECONNECT_MS, control.signal);
      }
    })();
    return () => control.abort();
  }, [isOn]);
  return state;
}

/** @param {number[]} partitions */
export function unavailableNote(partitions) {
  if (partitions.length === 1) return `partition ${partitions[0]} did not respond`;
  return `partitions ${partitions.join(", ")} did not respond`;
}

// Times that people type. The console shows times in the browser's zone, so it reads them in that
// zone too. The broker would read them in its own.

import { time, ZONE } from "./text.js";

const DATE_AND_TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d{1,3})?)?))?$/i;
const TIME_OF_DAY = /^\d\d:\d\d(?::\d\d(?:\.\d{1,3})?)?$/;
/** Forms that need no zone: now, a number since 1970, a duration, and a time with its own zone. */
const WITHOUT_LOCAL_ZONE = [
  /^now$/,
  /^[\d.]+$/,
  /^-?(\d+ ?[a-z]+,? ?)+(ago)?$/,
  /\d\d:\d\d(:\d\d(\.\d+)?)? ?(Z|UTC|GMT|[+-]\d\d(:?\d\d)?)(\[.+])?$/,
];

/**
 * An offset or `@TIME` as the broker must get it: a local time becomes UTC.
 * @param {string | undefined} typed
 */
export function absolute(typed) {
  const text = typed?.trim();
  if (!text?.startsWith("@")) return text;
  const written = text.slice(1).trim();
  const local = localTime(written);
  if (local) return `@${local.toISOString()}`;
  if (WITHOUT_LOCAL_ZONE.some((form) => form.test(written))) return text;
  throw new Error(
    `\`${text}\` is not a time that the console can read; use @2026-01-01 10:00, @10:00 or ` +
      `@today (all in ${ZONE}), @2026-01-01T10:00Z, or @-1h`,
  );
}

/** Nothing if the text is not a local time. @param {string} text */
function localTime(text) {
  const [, date, clock = "00:00"] = DATE_AND_TIME.exec(text) ?? [];
  if (date) return onDay(date, clock);
  if (text === "today") return onDay(daysAgo(0), "00:00");
  if (text === "yesterday") return onDay(daysAgo(1), "00:00");
  if (!TIME_OF_DAY.test(text)) return undefined;
  const today = onDay(daysAgo(0), text);
  return today.getTime() <= Date.now() ? today : onDay(daysAgo(1), text);
}

/** @param {number} days */
function daysAgo(days) {
  const day = new Date();
  day.setDate(day.getDate() - days);
  return time(day.getTime()).slice(0, 10);
}

/** A time that occurs twice, as summer time ends, is the earlier one. @param {string} date @param {string} clock */
function onDay(date, clock) {
  const found = new Date(`${date}T${clock}`);
  // Browsers turn 30 February, and the hour that summer time skips, into another time.
  if (!time(found.getTime()).startsWith(`${date} ${clock}`)) {
    throw new Error(`there is no ${date} ${clock} in ${ZONE}`);
  }
  return found;
}

// Numbers, times and records as people read them.

/** What could hide or reorder the text around it. Tabs and line ends do neither. */
const INVISIBLE = /(?![\t\n])[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu;
/** A time on its own, as opposed to one in a name or in `@TIME`. */
const UTC_TIME = /(?<=^|\s)\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z/g;
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, notation: "compact" });

/** The browser's time zone, such as Europe/Berlin. */
export const ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** @param {string} text */
export const visible = (text) =>
  text.replace(INVISIBLE, (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** @param {number | bigint | null | undefined} value */
export const count = (value) => (value === null || value === undefined ? "–" : whole.format(value));

/** @param {number} value @param {string} noun */
export const counted = (value, noun) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number | undefined} value */
export const rate = (value) => (value === undefined ? "–" : `${short.format(value)}/s`);

/** @param {number | null | undefined} value @param {string | undefined} accuracy */
export const estimate = (value, accuracy) =>
  (({ at_most: "≤ ", at_least: "≥ ", rough: "≈ " })[accuracy ?? ""] ?? "") + count(value);

/** @param {number[]} values */
export const sum = (values) => values.reduce((all, value) => all + value, 0);

/** @param {number | null | undefined} value */
export function bytes(value) {
  if (value === null || value === undefined) return "–";
  const power = Math.max(0, Math.min(5, Math.floor(Math.log2(value) / 10)));
  const scaled = value / 1024 ** power;
  const digits = power === 0 || scaled >= 100 ? 0 : 1;
  return `${scaled.toFixed(digits)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}

/** @param {number | null | undefined} seconds */
export function span(seconds) {
  if (seconds === null || seconds === undefined) return "–";
  if (seconds > 0 && seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 120) return `${Math.round(seconds)} s`;
  if (seconds < 2 * 3600) return `${Math.round(seconds / 60)} min`;
  if (seconds < 2 * 86400) return `${Math.round(seconds / 3600)} h`;
  return `${count(seconds / 86400)} days`;
}

/** A configured duration, which unlike `span` is not rounded. @param {number} ms */
export function duration(ms) {
  /** @type {[string, number][]} */
  const units = [
    [ms < 2 * 86_400_000 ? "day" : "days", 86_400_000],
    ["h", 3_600_000],
    ["min", 60_000],
    ["s", 1000],
    ["ms", 1],
  ];
  const parts = [];
  let rest = ms;
  for (const [name, size] of units) {
    if (rest >= size) parts.push(`${count(Math.floor(rest / size))} ${name}`);
    rest %= size;
  }
  return parts.join(" ") || "0 ms";
}

/** Local time; the number itself if no calendar has it. @param {number | bigint} ms */
export function time(ms) {
  const local = new Date(Number(ms) - new Date(Number(ms)).getTimezoneOffset() * 60000);
  if (ms < 0 || !(local.getUTCFullYear() <= 9999)) return String(ms);
  return local.toISOString().replace("T", " ").slice(0, 23);
}

/** Shows the UTC times in a message of the broker like all other times. @param {string} text */
export const withLocalTimes = (text) =>
  text.replace(UTC_TIME, (utc) => `${time(Date.parse(utc))} (${ZONE})`);

/** A message of the broker as a sentence. @param {string} text */
export const sentence = (text) =>
  text.charAt(0).toUpperCase() + text.slice(1) + (/highwater [^,;]*$|[.?]$/.test(text) ? "" : ".");

/** A command line that can be pasted into a shell. @param {(string | false | undefined)[]} words */
export const commandLine = (...words) =>
  words
    .flatMap((word) => (word ? [word] : []))
    .map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`))
    .join(" ");

/** A key or value: its text, or its base64. @param {Schemas["Bytes"]} value */
export const plain = (value) => (typeof value === "string" ? value : (value?.base64 ?? ""));

/**
 * JSON indented, in pieces with their classes; nothing if it is not JSON. Every digit stays,
 * because the pieces are those of the text.
 * @param {string} text
 * @returns {[string, string][] | undefined}
 */
export function indented(text) {
  if (text.length > 100_000 || !/^\s*[[{]/.test(text) || !isJson(text)) return undefined;
  const tokens = text.match(/"(?:[^"\\]|\\.)*"|\[\s*]|{\s*}|[^\s"[\]{},:]+|\S/g) ?? [];
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, 40))}`;
  return tokens.map((token, index) => {
    if (token === "{" || token === "[") {
      depth += 1;
      return [token + line(), ""];
    }
    if (token === "}" || token === "]") {
      depth -= 1;
      return [line() + token, ""];
    }
    if (token === ",") return [token + line(), ""];
    if (token === ":") return [": ", ""];
    if (tokens[index + 1] === ":") return [token, "name"];
    return [token, token.startsWith('"') ? "string" : "literal"];
  });
}

/** @param {string} text */
function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

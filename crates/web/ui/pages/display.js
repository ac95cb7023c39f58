// Ways to display the bytes of a key or a value.

/** @param {Uint8Array} bytes */
const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0"));

/** @param {Uint8Array} bytes */
const view = (bytes) => new DataView(bytes.buffer);

/**
 * Each gives undefined for bytes of the wrong length. Numbers are big-endian, as Kafka's
 * serializers write them.
 * @type {Record<string, (bytes: Uint8Array) => string | undefined>}
 */
const FORMATS = {
  hex: (bytes) => hex(bytes).join(" "),
  integer: (bytes) => {
    if (![1, 2, 4, 8].includes(bytes.length)) return undefined;
    return String(BigInt.asIntN(8 * bytes.length, BigInt(`0x${hex(bytes).join("")}`)));
  },
  float: (bytes) => {
    if (bytes.length === 4) return String(view(bytes).getFloat32(0));
    return bytes.length === 8 ? String(view(bytes).getFloat64(0)) : undefined;
  },
  uuid: (bytes) => {
    if (bytes.length !== 16) return undefined;
    return hex(bytes)
      .join("")
      .replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  },
};

/** The choices. "text" leaves text as it is, and shows other bytes as base64. */
export const DISPLAYS = ["text", ...Object.keys(FORMATS)];

/** @typedef {{key?: string, value?: string}} Displays */

/** @param {string | {base64: string}} stored */
function bytesOf(stored) {
  if (typeof stored === "string") return new TextEncoder().encode(stored);
  return Uint8Array.from(atob(stored.base64), (character) => character.charCodeAt(0));
}

/**
 * A key or value in the chosen format. It is unchanged if a schema has decoded it, or if the format
 * does not fit it.
 * @param {Schemas["Record"]} record @param {"key" | "value"} part @param {Displays} displays
 * @returns {Schemas["Bytes"]}
 */
export function displayed(record, part, displays) {
  const stored = record[part];
  const name = displays[part] ?? "";
  if (!stored || record[`${part}_schema`] || !Object.hasOwn(FORMATS, name)) return stored;
  return FORMATS[name]?.(bytesOf(stored)) ?? stored;
}

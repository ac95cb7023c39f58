// Saves the records on the page as a file.

import { plain } from "./text.js";

/** As `consume --format json` prints them. @param {Schemas["Record"][]} records */
export function toJson(records) {
  const lines = records.map((record) => {
    const fields = Object.entries(record).map(
      ([name, value]) => `"${name}":${typeof value === "bigint" ? value : JSON.stringify(value)}`,
    );
    return `{${fields.join(",")}}\n`;
  });
  return lines.join("");
}

/** For spreadsheets. @param {Schemas["Record"][]} records */
export function toCsv(records) {
  const rows = records.map((record) => {
    const { topic, partition, offset, timestamp, key, value, headers } = record;
    const texts = [marked(key), marked(value), headers.length > 0 ? JSON.stringify(headers) : ""];
    return [cell(topic), partition, offset, timestamp, ...texts.map(cell)].join(",");
  });
  return ["\ufefftopic,partition,offset,timestamp,key,value,headers", ...rows, ""].join("\r\n");
}

/** @param {Schemas["Bytes"]} bytes */
const marked = (bytes) =>
  bytes && typeof bytes === "object" ? JSON.stringify(bytes) : plain(bytes);

/** An apostrophe keeps a spreadsheet from running the text as a formula. @param {string} text */
function cell(text) {
  const inert = /^(\s*[=+\-@＝＋－＠]|[\t\r\n])/.test(text) ? `'${text}` : text;
  return `"${inert.replaceAll('"', '""')}"`;
}

/** @param {string} name @param {string} text */
export function save(name, text) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
}

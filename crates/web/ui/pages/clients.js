// The connections of clients.

import { listing, rowsOf } from "../lists.js";
import { useGet } from "../load.js";
import { link } from "../parts.js";
import { table } from "../table.js";
import { bytes } from "../text.js";

/** @param {{broker?: number}} props Without a broker, the clients of all are shown. */
export function Clients({ broker }) {
  const topics = (/** @type {string[]} */ names) =>
    names.map((name, at) => [at > 0 && ", ", link(["topics", name])]);
  /** @type {Column<Schemas["Client"]>[]} */
  const columns = [
    {
      title: "Client",
      kind: "cut",
      sortBy: (it) => it.client_id,
      cell: (it) => it.client_id || "–",
    },
    { title: "Address", kind: "mono wide", cell: (it) => it.address },
    { title: "Broker", kind: "number", cell: (it) => it.broker },
    { title: "Protocol", kind: "wide", cell: (it) => it.protocol },
    {
      title: "In",
      kind: "number",
      sortBy: (it) => it.bytes_in_per_second,
      cell: (it) => `${bytes(it.bytes_in_per_second)}/s`,
    },
    {
      title: "Out",
      kind: "number",
      sortBy: (it) => it.bytes_out_per_second,
      cell: (it) => `${bytes(it.bytes_out_per_second)}/s`,
    },
    { title: "Produces to", kind: "cut", cell: (it) => topics(it.produces_to) },
    { title: "Consumes from", kind: "grow", cell: (it) => topics(it.consumes_from) },
  ];
  const words = {
    title: "Connections",
    line: "highwater cluster clients",
    none: "No client is connected",
  };
  const query = rowsOf(useGet("/cluster/clients"), broker);
  return listing(query, words, (rows) => table("Clients", columns, rows));
}

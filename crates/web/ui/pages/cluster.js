// Brokers, moves, clients and settings.

import { meter } from "../charts.js";
import { listing, matching, search } from "../lists.js";
import { useGet } from "../load.js";
import { badge, link, loaded, Page, stats, tabs } from "../parts.js";
import { table } from "../table.js";
import { bytes } from "../text.js";
import { h } from "../vendor/preact.js";
import { Backup } from "./backup.js";
import { SlowLog } from "./slow-log.js";
import { Transactions } from "./transactions.js";

/** @param {Schemas["Broker"][]} brokers */
export function brokerTable(brokers) {
  const most = Math.max(...brokers.map((it) => it.log_bytes ?? 0));
  /** @param {Schemas["Broker"]} it */
  const state = (it) => [
    badge(it.alive ? (it.health ?? "no response") : "down"),
    it.state !== "active" && badge(it.state, "warning"),
    it.maintenance && badge("maintenance", "warning"),
  ];
  return table(
    "Brokers",
    [
      { title: "Broker", cell: (it) => h("b", null, it.broker) },
      { title: "State", cell: state },
      { title: "Address", kind: "mono", cell: (it) => `${it.host}:${it.port}` },
      { title: "Rack", kind: "wide", cell: (it) => it.rack ?? "–" },
      {
        title: "Controller",
        kind: "wide grow",
        cell: (it) => (it.controller ? "leader" : it.voter ? "voter" : "–"),
      },
      { title: "Stored", kind: "number", cell: (it) => bytes(it.log_bytes) },
      { title: "Relative size", kind: "wide", cell: (it) => meter((it.log_bytes ?? 0) / most) },
      { title: "Free", kind: "number wide", cell: (it) => bytes(it.free_bytes) },
    ],
    brokers,
  );
}

/** @param {Schemas["Move"][]} moves */
export function moveTable(moves) {
  /** @param {Schemas["Move"]} it */
  const progress = ({ cancelled, entries_copied: copied, entries }) => {
    if (cancelled) return badge("cancelling", "warning");
    return entries && copied !== null
      ? [meter(copied / entries), `${Math.floor((100 * copied) / entries)}%`]
      : "waiting";
  };
  return table(
    "Moves",
    [
      { title: "Partition", kind: "grow", cell: (it) => `${it.topic}/${it.partition}` },
      { title: "From brokers", cell: (it) => it.from.join(", ") },
      { title: "To brokers", cell: (it) => it.to.join(", ") },
      { title: "Copied", cell: progress },
    ],
    moves,
  );
}

function Brokers() {
  const words = { title: "Brokers", line: "highwater cluster brokers", none: "No broker responds" };
  return listing(useGet("/cluster/brokers", {}, 10_000), words, brokerTable);
}

function Moves() {
  const words = {
    title: "Moves",
    line: "highwater cluster moves",
    none: "No partition is being moved",
  };
  return listing(useGet("/cluster/moves"), words, moveTable);
}

function Clients() {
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
  return listing(useGet("/cluster/clients"), words, (rows) => table("Clients", columns, rows));
}

/** @param {{text: string}} props */
function Settings({ text }) {
  /** @param {Schemas["Setting"][]} all */
  const show = (all) => {
    /** Brokers that agree share a row. @type {Map<string, Schemas["Setting"] & {brokers: number[]}>} */
    const rows = new Map();
    for (const it of matching(all, text, (it) => it.key)) {
      const id = JSON.stringify([it.key, it.value, it.source]);
      rows.set(id, { ...it, brokers: [...(rows.get(id)?.brokers ?? []), it.broker] });
    }
    const isDefault = (/** @type {Schemas["Setting"]} */ it) => Number(it.source === "default");
    return table(
      "Settings",
      [
        { title: "Key", kind: "mono", cell: (it) => it.key },
        { title: "Value", kind: "mono grow", cell: (it) => it.value },
        { title: "Source", cell: (it) => it.source },
        { title: "Brokers", kind: "wrap", cell: (it) => it.brokers.join(", ") },
        { title: "Changes apply", cell: (it) => (it.live ? "immediately" : "after a restart") },
      ],
      [...rows.values()].sort((a, b) => isDefault(a) - isDefault(b) || a.key.localeCompare(b.key)),
    );
  };
  const words = {
    title: "Settings",
    line: "highwater cluster config get --all",
    none: "No broker responds",
  };
  return listing(
    useGet("/cluster/config", { all: true }, 15_000),
    { ...words, aside: search("Find a key", text) },
    show,
  );
}

/** @param {{tab?: string, query: Record<string, string>}} props */
export function Cluster({ tab, query }) {
  const cluster = useGet("/cluster", {}, 15_000);
  return h(
    Page,
    { title: "Cluster", status: cluster.data && badge(cluster.data.health) },
    loaded({ ...cluster, notes: [] }, (it) =>
      stats([
        ["Brokers up", `${it.brokers_up} of ${it.brokers}`, `cluster ${it.cluster_id.slice(0, 8)}`],
        it.controller === null
          ? ["Controller", "none", "no controller is elected"]
          : ["Controller", `broker ${it.controller}`, "manages the cluster's metadata"],
        [
          "Balancing",
          it.balancing === null ? "–" : it.balancing ? "on" : "paused",
          "of replicas and leaders",
        ],
        ["Version", it.version || "–", `feature level ${it.feature_level}`],
      ]),
    ),
    tabs(["cluster"], tab, {
      Brokers: () => h(Brokers, null),
      Moves: () => h(Moves, null),
      Backup: () => h(Backup, null),
      Clients: () => h(Clients, null),
      Transactions: () => h(Transactions, null),
      "Slow log": () => h(SlowLog, null),
      Settings: () => h(Settings, { text: query.search ?? "" }),
    }),
  );
}

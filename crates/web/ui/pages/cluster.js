// The brokers, and the tabs of the cluster.

import { meter } from "../charts.js";
import { listing } from "../lists.js";
import { useGet } from "../load.js";
import { badge, link, loaded, Page, stats, tabs } from "../parts.js";
import { table } from "../table.js";
import { bytes } from "../text.js";
import { h } from "../vendor/preact.js";
import { Backup } from "./backup.js";
import { brokerState, controllerRole } from "./broker.js";
import { Clients } from "./clients.js";
import { Moves } from "./moves.js";
import { Settings } from "./settings.js";
import { SlowLog } from "./slow-log.js";
import { Transactions } from "./transactions.js";

/** @param {Schemas["Broker"][]} brokers */
export function brokerTable(brokers) {
  const most = Math.max(...brokers.map((it) => it.log_bytes ?? 0));
  return table(
    "Brokers",
    [
      {
        title: "Broker",
        cell: (it) => link(["cluster", "brokers", `${it.broker}`], `Broker ${it.broker}`),
      },
      { title: "State", cell: brokerState },
      { title: "Address", kind: "mono", cell: (it) => `${it.host}:${it.port}` },
      { title: "Rack", kind: "wide", cell: (it) => it.rack ?? "–" },
      {
        title: "Controller",
        kind: "wide grow",
        cell: controllerRole,
      },
      { title: "Stored", kind: "number", cell: (it) => bytes(it.log_bytes) },
      { title: "Relative size", kind: "wide", cell: (it) => meter((it.log_bytes ?? 0) / most) },
      { title: "Free", kind: "number wide", cell: (it) => bytes(it.free_bytes) },
    ],
    brokers,
  );
}

function Brokers() {
  const words = { title: "Brokers", line: "highwater cluster brokers", none: "No broker responds" };
  return listing(useGet("/cluster/brokers", {}, 10_000), words, brokerTable);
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

// One broker: its state, findings, clients, moves and settings.

import { useGet } from "../load.js";
import { badge, Command, card, empty, loaded, Page, stats, tabs } from "../parts.js";
import { bytes } from "../text.js";
import { h } from "../vendor/preact.js";
import { Clients } from "./clients.js";
import { finding } from "./findings.js";
import { Moves } from "./moves.js";
import { Settings } from "./settings.js";

/** @param {Schemas["Broker"]} broker */
export const brokerState = (broker) => [
  badge(broker.alive ? (broker.health ?? "no response") : "down"),
  broker.state !== "active" && badge(broker.state, "warning"),
  broker.maintenance && badge("maintenance", "warning"),
];

/** @param {Schemas["Broker"]} broker */
export function controllerRole(broker) {
  if (broker.controller) return "leader";
  return broker.voter ? "voter" : "–";
}

/** @param {{broker: number}} props */
function Health({ broker }) {
  /** @param {Schemas["Health"]} health */
  const show = ({ answered_by, findings }) => {
    const own = findings.filter((it) => it.broker === broker);
    const lines = own.map((it) => finding(badge(it.state), it.reason, it.message));
    if (!answered_by.includes(broker)) {
      lines.unshift(finding(badge("unknown"), "No response", "the broker's health is not known"));
    } else if (lines.length === 0) {
      lines.push(finding(badge("ok"), "Healthy", "the broker reports no problem"));
    }
    return h("ul", { class: "findings" }, lines);
  };
  const command = h(Command, { line: "highwater cluster health" });
  return card("Health", command, loaded(useGet("/cluster/health", {}, 10_000), show));
}

/** @param {{id: string, tab?: string, query: Record<string, string>}} props */
export function Broker({ id, tab, query: asked }) {
  const query = useGet("/cluster/brokers", {}, 10_000);
  const found = query.data?.find((it) => `${it.broker}` === id);
  const show = () => {
    if (!found) return empty(`The cluster has no broker ${id}`);
    const { broker } = found;
    return [
      stats([
        ["Port", found.port, `on ${found.host}${found.rack ? `, in rack ${found.rack}` : ""}`],
        ["Stored", bytes(found.log_bytes), `${bytes(found.free_bytes)} free`],
        ["Controller", controllerRole(found), "role in the controller group"],
        ["Version", found.version ?? "–"],
      ]),
      tabs(["cluster", "brokers", id], tab, {
        Health: () => h(Health, { broker }),
        Clients: () => h(Clients, { broker }),
        Moves: () => h(Moves, { broker }),
        Settings: () => h(Settings, { broker, text: asked.search ?? "" }),
      }),
    ];
  };
  const status = found && !query.isStale && brokerState(found);
  return h(Page, { title: `Broker ${id}`, section: "Cluster", status }, loaded(query, show));
}

// What only a share group has: its queues and its configs.

import { useGet } from "../load.js";
import { Command, card, link, loaded, prose, table } from "../parts.js";
import { commandLine, count, span } from "../text.js";
import { h } from "../vendor/preact.js";
import { configTable } from "./configs.js";

/** @typedef {Schemas["Queue"]} Queue */

/** Leads to the oldest record that is not done. @param {Queue} it */
function oldest({ topic, partition, state }) {
  const from = `${state?.start_offset ?? "start"}`;
  const query = { partitions: `${partition}`, from, order: "oldest" };
  return link(["topics", topic], `${topic}/${partition}`, query);
}

/**
 * @param {"available" | "locked" | "waiting" | "blocked" | "dead" | "accepted" | "rejected" |
 *   "exhausted" | "lost"} name
 * @returns {Column<Queue>}
 */
const figure = (name) => ({
  title: name.charAt(0).toUpperCase() + name.slice(1),
  kind: "number",
  cell: (it) => count(it.state?.[name]),
});

/** What holds a queue up, or why nothing is known of it. @param {Queue} it */
const obstacle = ({ state, error }) =>
  state ? state.obstacle?.explanation : (error ?? "it is being opened");

/** @param {Queue[]} queues */
export function queueCards(queues) {
  /** @type {Column<Queue>} */
  const partition = { title: "Partition", kind: "grow", cell: oldest };
  /** @type {Column<Queue>[]} */
  const states = [
    partition,
    { title: "Behind by", kind: "number", cell: (it) => span(it.state?.lag_seconds) },
    .../** @type {const} */ (["available", "locked", "waiting", "blocked", "dead"]).map(figure),
    { title: "Kept", kind: "number", cell: (it) => count(it.state?.dead_letters) },
  ];
  const totals = /** @type {const} */ (["accepted", "rejected", "exhausted", "lost"]).map(figure);
  /** @type {Column<Queue>[]} */
  const reasons = [
    { title: "Partition", cell: oldest },
    { title: "Reason", kind: "grow", cell: (it) => h("p", null, prose(obstacle(it) ?? "")) },
  ];
  const held = queues.filter(obstacle);
  return [
    card("Queues", null, table("Queues", states, queues)),
    held.length > 0 && card("Obstacles", null, table("Obstacles", reasons, held)),
    card("Since the last reset", null, table("Totals", [partition, ...totals], queues)),
  ];
}

/** They take a right of their own, so they are asked for apart. @param {{group: string}} props */
export function Configs({ group }) {
  const query = useGet("/groups/{group}/configs", { group }, 60_000);
  /** @type {import("./configs.js").Owner} */
  const owner = {
    name: group,
    alter: (send, body) => send("patch", "/groups/{group}", { group }, body),
    reload: query.reload,
  };
  return card(
    "Configs",
    h(Command, { line: commandLine("highwater", "group", "configs", group) }),
    loaded(query, (configs) => configTable(owner, configs)),
  );
}

// What only a share group has: its queues and its configs.

import { useGet } from "../load.js";
import { Command, card, loaded, prose, recordLink } from "../parts.js";
import { table } from "../table.js";
import { commandLine, count, span } from "../text.js";
import { Fragment, h } from "../vendor/preact.js";
import { configTable } from "./configs.js";
import { deadLetterCards } from "./dead-letters.js";

/** @typedef {Schemas["Queue"]} Queue */

const DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name";

/** Leads to the oldest record that is not done. @param {Queue} it */
function oldest({ topic, partition, state }) {
  return recordLink(topic, partition, state?.start_offset ?? "start", `${topic}/${partition}`);
}

/**
 * @param {"available" | "locked" | "waiting" | "blocked" | "dead" | "dead_letters" | "accepted" |
 *   "rejected" | "exhausted" | "lost"} name
 * @param {string} title @param {string} help
 * @returns {Column<Queue>}
 */
const figure = (name, title, help) => ({
  title,
  help,
  kind: "number",
  cell: (it) => count(it.state?.[name]),
});

const STATES = [
  figure("available", "Available", "Jobs that can be delivered now."),
  figure("locked", "Locked", "Jobs that a worker holds."),
  figure(
    "waiting",
    "Waiting",
    "Jobs that wait for a retry, their due time or an open transaction.",
  ),
  figure("blocked", "Blocked", "Jobs that wait for an earlier job with the same key."),
  figure(
    "dead",
    "Dead (pending)",
    "Jobs that were given up and are not stored as dead letters yet.",
  ),
  figure(
    "dead_letters",
    "Dead (kept)",
    "Dead letters that the queue keeps. Those in a dead-letter topic are not counted.",
  ),
];

const TOTALS = [
  figure("accepted", "Accepted", "Jobs that a worker finished."),
  figure("rejected", "Rejected", "Jobs that a worker refused, so that they were not retried."),
  figure("exhausted", "Exhausted", "Jobs that failed on their last allowed delivery."),
  figure("lost", "Lost", "Jobs that retention or a trim deleted before they were finished."),
];

/** What holds a queue up, or why nothing is known of it. @param {Queue} it */
const obstacle = ({ state, error }) =>
  state ? state.obstacle?.explanation : (error ?? "it is being opened");

/** @param {Queue[]} queues */
function queueCards(queues) {
  /** @type {Column<Queue>} */
  const partition = { title: "Partition", kind: "grow", cell: oldest };
  /** @type {Column<Queue>[]} */
  const states = [
    partition,
    { title: "Time lag", kind: "number", cell: (it) => span(it.state?.lag_seconds) },
    ...STATES,
  ];
  /** @type {Column<Queue>[]} */
  const reasons = [
    { title: "Partition", cell: oldest },
    { title: "Reason", kind: "grow", cell: (it) => h("p", null, prose(obstacle(it) ?? "")) },
  ];
  const held = queues.filter(obstacle);
  return [
    card("Queues", null, table("Queues", states, queues)),
    held.length > 0 && card("Obstacles", null, table("Obstacles", reasons, held)),
    card("Since the last reset", null, table("Totals", [partition, ...TOTALS], queues)),
  ];
}

/** @param {{group: string, queues: Queue[]}} props */
export function Queues({ group, queues }) {
  // Configs need a permission of their own, so they are not part of the group's description.
  const query = useGet("/groups/{group}/configs", { group }, 60_000);
  /** @type {import("./configs.js").Owner} */
  const owner = {
    name: group,
    alter: (send, body) => send("patch", "/groups/{group}", { group }, body),
    reload: query.reload,
  };
  const deadLetterTopic = query.data?.find(({ name }) => name === DEAD_LETTER_TOPIC)?.value;
  return h(
    Fragment,
    null,
    deadLetterCards(group, queues, deadLetterTopic),
    queues.length > 0 && queueCards(queues),
    card(
      "Configs",
      h(Command, { line: commandLine("highwater", "group", "configs", group) }),
      loaded(query, (configs) => configTable(owner, configs)),
    ),
  );
}

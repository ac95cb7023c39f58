// The jobs that a share group has given up.

import { useGet } from "../load.js";
import { button, card, empty, link, loaded, notice, prose, recordLink } from "../parts.js";
import { table } from "../table.js";
import { commandLine, counted, plain, sum } from "../text.js";
import { h } from "../vendor/preact.js";
import { content } from "./record.js";

const SHOWN_COPIES = 100;

/** @param {Schemas["Queue"][]} queues @param {"dead_letters" | "rejected" | "exhausted"} name */
const totalOf = (queues, name) => sum(queues.map(({ state }) => state?.[name] ?? 0));

/**
 * The jobs given up since the last reset, wherever they are now.
 * @param {Schemas["Queue"][]} queues
 */
export const givenUp = (queues) => totalOf(queues, "rejected") + totalOf(queues, "exhausted");

/**
 * What the broker has written about a copy.
 * @param {Schemas["Record"]} copy
 * @param {string} name
 */
const detail = (copy, name) =>
  plain(copy.headers.findLast(({ key }) => key === `__dlq.errors.${name}`)?.value ?? null);

/** @param {Schemas["Record"]} copy */
const origin = (copy) =>
  recordLink(detail(copy, "topic"), detail(copy, "partition"), detail(copy, "offset"));

/** @type {Column<Schemas["Record"]>[]} */
const COLUMNS = [
  { title: "Job", cell: origin },
  { title: "Reason", kind: "grow", cell: (it) => detail(it, "message") },
  { title: "Deliveries", kind: "number wide", cell: (it) => detail(it, "delivery.count") },
  { title: "Key", kind: "mono cut wide", cell: (it) => content(it.key) },
  { title: "Value", kind: "mono cut wide", cell: (it) => content(it.value) },
];

/**
 * The group's newest copies in its dead-letter topic.
 * @param {{group: string, topic: string}} props
 */
function Copies({ group, topic }) {
  const header = `__dlq.errors.group:${group}`;
  const values = { topic, header, backward: true, decode: true, limit: SHOWN_COPIES };
  // A search can be expensive, so it is repeated only on request.
  const query = useGet("/topics/{topic}/records", values, 0);
  const all = link(["topics", topic], "Search them all", { header });
  return card(
    `Dead letters in the topic ${topic}`,
    [all, button("Refresh", query.reload)],
    loaded(query, ({ records, is_complete }) => [
      records.length > 0 ? table("Dead letters", COLUMNS, records) : empty("None found"),
      !is_complete && h("footer", null, "These are the newest. The topic may have more."),
    ]),
  );
}

/**
 * @param {string} group @param {Schemas["Queue"][]} queues
 * @param {string | undefined} topic The group's dead-letter topic.
 */
export function deadLetterCards(group, queues, topic) {
  const kept = totalOf(queues, "dead_letters");
  const list = commandLine("highwater", "queue", "dead", group);
  return [
    kept > 0 &&
      notice(
        "warning",
        h("b", null, `The queues keep ${counted(kept, "dead letter")}.`),
        h(
          "p",
          null,
          prose(`\`${list}\` lists them with their reasons; add \`--replay\` to run them again`),
        ),
      ),
    topic && h(Copies, { group, topic }),
  ];
}

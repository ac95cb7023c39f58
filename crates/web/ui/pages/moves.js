// Moves of partitions between brokers, and the dialogs that start and cancel one.

import { meter } from "../charts.js";
import { Action } from "../dialog.js";
import { field } from "../forms.js";
import { listing } from "../lists.js";
import { useGet } from "../load.js";
import { badge, notice } from "../parts.js";
import { table } from "../table.js";
import { h } from "../vendor/preact.js";

const PATH = "/cluster/moves/{topic}/{partition}";

/** @param {string} topic @param {Schemas["Partition"]} described @param {() => void} reload */
export function startMove(topic, { partition, replicas }, reload) {
  return h(Action, {
    title: `Move ${topic}/${partition}`,
    verb: "Move",
    kind: "slight",
    fields: field("To brokers", "to", {
      required: true,
      defaultValue: replicas.join(", "),
      hint: "One for each replica. The first is the preferred leader.",
    }),
    plan: async (entered, { send }) => {
      const to = entered.to?.split(/[\s,]+/).filter(Boolean);
      const [move] = (await send("put", PATH, { topic, partition }, { to, dry_run: true })).data;
      if (!move) return { preview: notice("plain", "The partition is already on these brokers.") };
      const brokers = `from brokers ${move.from.join(", ")} to ${move.to.join(", ")}`;
      return {
        preview: notice("plain", `The partition moves ${brokers}, and stays available meanwhile.`),
        apply: async ({ send }) => {
          await send("put", PATH, { topic, partition }, { to });
          reload();
          return `Started to move ${topic}/${partition} ${brokers}.`;
        },
      };
    },
  });
}

/** @param {Schemas["Move"]} move @param {() => void} reload */
function cancelMove({ topic, partition, from }, reload) {
  const effect =
    `The partition stays on brokers ${from.join(", ")}. ` +
    "A move that is almost complete is finished instead.";
  return h(Action, {
    title: `Cancel the move of ${topic}/${partition}`,
    verb: "Cancel the move",
    kind: "slight",
    fields: notice("plain", effect),
    apply: async (_, { send }) => {
      const { data } = await send("delete", PATH, { topic, partition });
      reload();
      if (data.length === 0) return `The move of ${topic}/${partition} had already ended.`;
      return `Cancelled the move of ${topic}/${partition}.`;
    },
  });
}

/** @param {Schemas["Move"][]} moves @param {() => void} reload */
export function moveTable(moves, reload) {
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
      { title: "Action", kind: "action", cell: (it) => !it.cancelled && cancelMove(it, reload) },
    ],
    moves,
  );
}

/** @param {{broker?: number}} props With a broker, only the moves from or to it are shown. */
export function Moves({ broker }) {
  const query = useGet("/cluster/moves");
  /** @param {Schemas["Move"]} move */
  const isShown = ({ from, to }) => broker === undefined || [...from, ...to].includes(broker);
  const words = {
    title: "Moves",
    line: "highwater cluster moves",
    none: "No partition is being moved. Start a move in a topic's Partitions tab",
  };
  const shown = { ...query, data: query.data?.filter(isShown) };
  return listing(shown, words, (moves) => moveTable(moves, query.reload));
}

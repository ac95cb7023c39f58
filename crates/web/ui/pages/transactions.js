// The open transactions, and the dialog that aborts one.

import { get } from "../api.js";
import { Action } from "../dialog.js";
import { listing } from "../lists.js";
import { useGet } from "../load.js";
import { badge, notice } from "../parts.js";
import { table } from "../table.js";
import { duration, span } from "../text.js";
import { h } from "../vendor/preact.js";

/**
 * The age of an owner's open transaction in milliseconds. Fails if there is none.
 * @param {string} owner
 */
async function openAge(owner) {
  const { data } = await get("/transactions/{owner}", { owner });
  if (data.state !== "open") {
    throw new Error(`there is nothing to abort: the transaction is already ${data.state}`);
  }
  return data.age_ms ?? 0;
}

/** @param {string} owner @param {() => void} reload */
function abortAction(owner, reload) {
  return h(Action, {
    title: `Abort the transaction of ${owner}`,
    verb: "Abort",
    kind: "slight",
    plan: async () => {
      const previewedAge = await openAge(owner);
      const previewedAt = performance.now();
      return {
        preview: notice("warning", "Consumers of committed records will never get its records."),
        confirm: owner,
        apply: async ({ send }) => {
          // Only its age tells the previewed transaction from a later one of the same owner.
          const waited = performance.now() - previewedAt;
          const age = await openAge(owner);
          if (previewedAge > 0 && age < waited + previewedAge / 2) {
            throw new Error(
              "nothing was aborted: the transaction has ended, and its producer has begun another",
            );
          }
          await send("post", "/transactions/{owner}/abort", { owner });
          reload();
          return `Aborted the transaction of ${owner}.`;
        },
      };
    },
  });
}

export function Transactions() {
  const query = useGet("/transactions");
  /** @type {Column<Schemas["Transaction"]>[]} */
  const columns = [
    { title: "Owner", kind: "wrap", cell: (it) => it.owner },
    { title: "State", kind: "wide", cell: (it) => badge(it.state) },
    {
      title: "Age",
      kind: "number",
      cell: (it) => span(it.age_ms === null ? null : it.age_ms / 1000),
    },
    { title: "Timeout", kind: "number wide", cell: (it) => duration(it.timeout_ms) },
    {
      title: "Partitions",
      kind: "grow wide",
      help: "In these partitions, consumers of committed records wait until the transaction ends.",
      cell: (it) => it.partitions.map((at) => `${at.topic}/${at.partition}`).join(", "),
    },
    {
      title: "Action",
      kind: "action",
      cell: (it) => it.state === "open" && abortAction(it.owner, query.reload),
    },
  ];
  const words = {
    title: "Transactions",
    noun: "transaction",
    line: "highwater transaction list",
    none: "No transaction is open",
  };
  return listing(query, words, (rows) => table("Transactions", columns, rows));
}

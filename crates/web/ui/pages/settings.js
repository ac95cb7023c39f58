// The settings of the brokers, and the dialog that changes a live one for the whole cluster.

import { Action } from "../dialog.js";
import { field } from "../forms.js";
import { listing, matching, rowsOf, search } from "../lists.js";
import { useGet } from "../load.js";
import { table } from "../table.js";
import { h } from "../vendor/preact.js";

/** @param {Schemas["Setting"]} setting @param {() => void} reload */
function changeSetting({ key, value }, reload) {
  const hint = "It applies to all brokers. Leave it empty to let each use its own configuration.";
  return h(Action, {
    title: `Change ${key}`,
    verb: "Change",
    kind: "slight",
    fields: field("Value", "to", { defaultValue: value, hint }),
    apply: async (entered, { send }) => {
      const to = entered.to?.trim();
      if (to) {
        await send("patch", "/cluster/config", {}, { config: { [key]: to } });
      } else {
        await send("delete", "/cluster/config/{key}", { key });
      }
      reload();
      return to ? `Set ${key} to ${to}.` : `Each broker now uses its own value of ${key}.`;
    },
  });
}

/** @param {{text: string, broker?: number}} props */
export function Settings({ text, broker }) {
  const query = rowsOf(useGet("/cluster/config", { all: true }, 15_000), broker);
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
        {
          title: "Action",
          kind: "action",
          cell: (it) => it.live && changeSetting(it, query.reload),
        },
      ],
      [...rows.values()].sort((a, b) => isDefault(a) - isDefault(b) || a.key.localeCompare(b.key)),
    );
  };
  const words = {
    title: "Settings",
    line: "highwater cluster config get --all",
    none: "No broker responds",
  };
  return listing(query, { ...words, aside: search("Find a key", text) }, show);
}

// The configs of a topic or a share group, and the dialogs that change one.

import { Action } from "../dialog.js";
import { field } from "../forms.js";
import { badge, notice, prose } from "../parts.js";
import { table } from "../table.js";
import { bytes, counted, duration, sentence } from "../text.js";
import { h } from "../vendor/preact.js";

/** @typedef {Schemas["TopicConfig"] | Schemas["GroupConfig"]} Config */
/** @typedef {{name: string, value: string}} Current */
/** @typedef {import("../dialog.js").Step["send"]} Send */

/**
 * The topic or group that has the configs.
 * @typedef {object} Owner
 * @property {string} name
 * @property {(send: Send, body: Values) => Promise<{data: Partial<Schemas["ConfigChange"]>[]}>}
 *   alter
 * @property {() => void} reload
 */

/** Brokers use -1 and the largest 64-bit integer for "no limit". @param {string} value */
export const isUnlimited = (value) => value === "-1" || value === "9223372036854775807";

/** A duration or a size in a readable unit. @param {string} name @param {string} value */
export function readableConfig(name, value) {
  if (!/\.(ms|bytes)$/.test(name)) return value;
  if (isUnlimited(value)) return "no limit";
  if (!/^\d+$/.test(value)) return value;
  return name.endsWith(".ms") ? duration(Number(value)) : bytes(Number(value));
}

/**
 * What a change would delete, as the ends of sentences.
 * @param {Current} config @param {Partial<Schemas["ConfigChange"]>} changed
 */
function lossesOf({ name, value }, { to, records_lost: lost = 0, may_lose_more }) {
  const losses = [];
  if (may_lose_more) {
    losses.push("may delete records that cannot be counted now");
  } else if (lost > 0) {
    losses.push(`deletes up to ${counted(lost, "record")}`);
  }
  if (name === "cleanup.policy" && to?.includes("compact") && !value.includes("compact")) {
    losses.push("deletes all but the last record of each key");
  }
  return losses;
}

/**
 * @param {Owner} owner @param {Current} config @param {string | undefined} to Empty: the default.
 * @param {Send} send
 * @returns {Promise<import("../dialog.js").Plan>}
 */
async function planChange(owner, config, to, send) {
  const { name, value } = config;
  /** @param {string | null | undefined} text */
  const shown = (text) => (text ? readableConfig(name, text) : "the default");
  const body = to ? { config: { [name]: to } } : { unset: [name] };
  const [changed = { to }] = (await owner.alter(send, { ...body, dry_run: true })).data;
  const losses = lossesOf(config, changed);
  const isLossy = losses.length > 0;
  return {
    preview: notice(
      isLossy ? "warning" : "plain",
      `From ${shown(value)} to ${shown(changed.to)}.`,
      losses.map((loss) => ` This ${loss}.`),
    ),
    confirm: isLossy ? owner.name : undefined,
    apply: async ({ send }) => {
      await owner.alter(send, body);
      owner.reload();
      return `Changed ${name} to ${shown(changed.to)}.`;
    },
  };
}

/** @param {Owner} owner @param {Config} config */
function changeAction(owner, config) {
  const hint = `${sentence(config.documentation)} Leave it empty for the default.`;
  return h(Action, {
    title: `Change ${config.name}`,
    verb: "Change",
    kind: "slight",
    fields: field("Value", "to", { defaultValue: config.value, hint }),
    plan: ({ to }, { send }) => planChange(owner, config, to, send),
  });
}

/** Also for a config that the table does not list. @param {Owner} owner @param {Config[]} configs */
export function setAnyConfig(owner, configs) {
  return h(Action, {
    title: `Set a config of ${owner.name}`,
    verb: "Set",
    label: "Set a config",
    fields: [
      field("Name", "name", { required: true }),
      field("Value", "to", { hint: "Leave it empty for the default." }),
    ],
    plan: (entered, { send }) => {
      const name = entered.name?.trim() ?? "";
      const config = configs.find((it) => it.name === name) ?? { name, value: "" };
      return planChange(owner, config, entered.to, send);
    },
  });
}

/** @param {Owner} owner @param {Config[]} configs */
export function configTable(owner, configs) {
  /** @param {Config} config */
  const valueCell = ({ name, value }) => {
    const readable = readableConfig(name, value);
    return [value || "–", readable !== value && h("div", { class: "quiet" }, readable)];
  };
  /** @param {Config} config */
  const sourceCell = ({ source }) =>
    source === "topic" || source === "group" ? badge("set here", "good") : "default";
  /** @type {Column<Config>[]} */
  const columns = [
    { title: "Name", kind: "mono breakable", cell: (it) => it.name },
    { title: "Value", kind: "mono breakable", cell: valueCell },
    { title: "Source", kind: "wide", cell: sourceCell },
    {
      title: "Description",
      kind: "grow wide quiet",
      cell: (it) => h("p", null, prose(it.documentation)),
    },
    { title: "Action", kind: "action", cell: (config) => changeAction(owner, config) },
  ];
  return table("Configs", columns, configs);
}

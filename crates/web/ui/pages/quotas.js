// The list of quotas, and the dialogs that set and delete them.

import { Action } from "../dialog.js";
import { field } from "../forms.js";
import { listing } from "../lists.js";
import { useGet } from "../load.js";
import { buttonRow, notice } from "../parts.js";
import { table } from "../table.js";
import { bytes } from "../text.js";
import { h } from "../vendor/preact.js";
import { principalOf } from "./users.js";

/** `kind` is the name of a limit in a response, and `name` its name in a request. */
const LIMITS = [
  { kind: "producer_byte_rate", name: "produce", label: "Bytes produced per second" },
  { kind: "consumer_byte_rate", name: "consume", label: "Bytes consumed per second" },
  { kind: "request_rate", name: "requests", label: "Requests per second" },
  { kind: "controller_mutation_rate", name: "mutations", label: "Partition changes per second" },
  { kind: "max_connections", name: "connections", label: "Open connections" },
  {
    kind: "connection_creation_rate",
    name: "connection_rate",
    label: "New connections per second",
  },
];

/** @param {Schemas["Quota"]} quota */
const entityOf = ({ user, client_id, ip }) => ({ user: user && principalOf(user), client_id, ip });

/** @param {Partial<Schemas["Quota"]>} quota */
function nameOf({ user, client_id, ip }) {
  const parts = [user && `user ${user}`, client_id && `client ${client_id}`, ip && `address ${ip}`];
  return parts.filter(Boolean).join(" and ");
}

/** @param {Schemas["Quota"]} quota */
function limitsOf({ limits }) {
  /** @param {[string, number]} limit */
  const shown = ([kind, value]) => {
    const amount = kind.endsWith("_byte_rate") ? bytes(value) : value;
    return `${kind} ${amount}${kind.endsWith("_rate") ? "/s" : ""}`;
  };
  return Object.entries(limits).map(shown).join(", ");
}

/** @param {() => void} reload @param {Schemas["Quota"]} [quota] The quota to change. */
function setQuota(reload, quota) {
  const entityFields = [
    field("User", "user", { hint: "* is each user without a quota of their own" }),
    field("Client id", "client_id"),
    field("Address", "ip", { hint: "Only for new connections per second" }),
  ];
  const limitFields = LIMITS.map(({ kind, name, label }) =>
    field(label, name, {
      defaultValue: quota?.limits[kind]?.toString(),
      placeholder: quota ? "no limit" : "unchanged",
      hint: kind.endsWith("_byte_rate") ? "Such as 10MiB" : undefined,
    }),
  );
  return h(Action, {
    title: quota ? `Change the quota of ${nameOf(quota)}` : "Set a quota",
    verb: "Set",
    label: quota ? "Change" : "Set a quota",
    kind: quota ? "slight" : "primary",
    fields: [!quota && entityFields, limitFields],
    apply: async (entered, { send }) => {
      /** @param {string} name */
      const text = (name) => entered[name]?.trim() || null;
      const entity = quota ?? { user: text("user"), client_id: text("client_id"), ip: text("ip") };
      if (!nameOf(entity)) throw new Error("enter a user, a client id or an address");
      /** @type {Values} */
      const limits = {};
      for (const { kind, name } of LIMITS) {
        const value = text(name) ?? (quota?.limits[kind] && "none");
        if (value) limits[name] = value;
      }
      if (Object.keys(limits).length === 0) throw new Error("enter at least one limit");
      await send("patch", "/quotas", {}, { ...(quota ? entityOf(quota) : entity), ...limits });
      reload();
      return `Set the quota of ${nameOf(entity)}.`;
    },
  });
}

/** @param {() => void} reload @param {Schemas["Quota"]} quota */
function deleteQuota(reload, quota) {
  return h(Action, {
    title: `Delete the quota of ${nameOf(quota)}`,
    verb: "Delete",
    kind: "slight",
    fields: notice("plain", `This removes the limits ${limitsOf(quota)}.`),
    apply: async (_, { send }) => {
      await send("delete", "/quotas", entityOf(quota));
      reload();
      return `Deleted the quota of ${nameOf(quota)}.`;
    },
  });
}

export function Quotas() {
  const query = useGet("/quotas", {}, 30_000);
  const { reload } = query;
  /** @type {Column<Schemas["Quota"]>[]} */
  const columns = [
    { title: "User", kind: "wrap", cell: (it) => it.user ?? "–" },
    { title: "Client id", kind: "wrap", cell: (it) => it.client_id ?? "–" },
    { title: "Address", cell: (it) => it.ip ?? "–" },
    { title: "Limits at each broker", kind: "grow", cell: limitsOf },
    {
      title: "Action",
      kind: "action",
      cell: (it) => buttonRow(setQuota(reload, it), deleteQuota(reload, it)),
    },
  ];
  const words = {
    title: "Quotas",
    line: "highwater quota list",
    none: "No quotas",
    aside: setQuota(reload),
  };
  return listing(query, words, (rows) => table("Quotas", columns, rows));
}

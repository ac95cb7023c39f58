// The list of groups.

import { staleClass } from "../freshness.js";
import { directory } from "../lists.js";
import { adaptTo, useGet, useLoaded } from "../load.js";
import { badge, Command, empty, link, notice, Page } from "../parts.js";
import { cells, table } from "../table.js";
import { count, counted } from "../text.js";
import { useRef } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { describeGroups, lagColumns } from "./lags.js";

const LIST_MS = 15_000;

/** @typedef {Schemas["ListedGroup"] & {described?: Schemas["Group"]}} GroupRow */

/** @param {string} [topic] Limits the lag to one topic. @returns {Column<GroupRow>[]} */
function columnsFor(topic) {
  /** @param {GroupRow} row */
  const lagOf = ({ described }) =>
    topic ? described?.topics.find((it) => it.topic === topic) : described;
  /** @param {GroupRow} row */
  const stateOf = (row) => row.described?.state ?? row.state;
  /** @param {GroupRow} row */
  const membersOf = (row) => row.described?.members.length ?? row.members;
  return [
    {
      title: "Group",
      kind: "grow",
      sortBy: (it) => it.group,
      cell: (it) => link(["groups", it.group]),
    },
    { title: "Type", kind: "wide", sortBy: (it) => it.kind, cell: (it) => it.kind },
    { title: "State", sortBy: stateOf, cell: (it) => badge(stateOf(it)) },
    {
      title: "Members",
      kind: "number wide",
      sortBy: membersOf,
      cell: (it) => count(membersOf(it)),
    },
    {
      title: "Topics",
      kind: "cut wide",
      cell: (it) => it.described?.topics.map(({ topic }) => topic).join(", "),
    },
    ...lagColumns(lagOf),
  ];
}

/**
 * A group that was not described with the others.
 * @param {{columns: Column<GroupRow>[], row: GroupRow}} props
 */
function LateRow({ columns, row }) {
  const query = useGet("/groups/{group}", { group: row.group, no_configs: true }, LIST_MS);
  return h("tr", { class: staleClass(query) }, cells(columns, { ...row, described: query.data }));
}

/**
 * Groups, the largest lag first.
 * @param {{groups: Schemas["ListedGroup"][], search?: string, topic?: string}} props
 */
export function GroupTable({ groups, search, topic }) {
  const latest = useRef(groups);
  latest.current = groups;
  /** @param {AbortSignal} signal */
  const ask = async (signal) => {
    const asked = latest.current;
    const described = await describeGroups(asked, signal);
    return { data: { described, total: asked.length }, notes: [] };
  };
  const lags = useLoaded(["lags", search], ask, LIST_MS);
  const { described, total = 0 } = lags.data ?? {};
  const columns = columnsFor(topic);
  const rows = groups.map((group) => ({ ...group, described: described?.get(group.group) }));
  /** @param {GroupRow} row */
  const draw = (row) => {
    if (described && !row.described) return h(LateRow, { key: row.group, columns, row });
    return h("tr", { key: row.group, class: staleClass(lags) }, cells(columns, row));
  };
  return h(
    Fragment,
    null,
    described &&
      described.size < total &&
      notice(
        "warning",
        `Sorting by lag covers ${count(described.size)} of ${counted(total, "group")}. ` +
          "The others come last, whatever their lag.",
      ),
    table("Groups", columns, rows, draw),
  );
}

/** @param {{query: Record<string, string>}} props */
export function Groups({ query: { search = "" } }) {
  const groups = useGet("/groups", {}, LIST_MS);
  adaptTo(groups.data?.length);
  const none = empty(
    "No groups yet",
    h("p", null, "A group shares a topic among its members, and remembers how far they are."),
    h(Command, { line: "highwater consume TOPIC -g readers" }),
  );
  const words = { noun: "group", search, none, line: "highwater group list" };
  return h(
    Page,
    { title: "Groups" },
    directory(
      groups,
      words,
      (it) => `${it.group} ${it.kind} ${it.state}`,
      (found) => h(GroupTable, { groups: found, search }),
    ),
  );
}

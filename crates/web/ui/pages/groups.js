// Groups: how far behind they are, and why.

import { Lines, meter } from "../charts.js";
import { staleClass } from "../freshness.js";
import { adaptTo, REFRESH_MS, remember, SOON_MS, useGet } from "../load.js";
import {
  badge,
  Command,
  card,
  cells,
  directory,
  empty,
  link,
  loaded,
  Page,
  stats,
  table,
} from "../parts.js";
import { commandLine, count, counted, estimate, span } from "../text.js";
import { h } from "../vendor/preact.js";
import { deleteGroup, resetOffsets } from "./group-actions.js";
import { finding } from "./overview.js";
import { Configs, queueCards } from "./queues.js";

/** @type {Column<Schemas["ListedGroup"] & {described?: Schemas["Group"]}>[]} */
const COLUMNS = [
  { title: "Group", kind: "grow", cell: (it) => link(["groups", it.group]) },
  { title: "Kind", kind: "wide", cell: (it) => it.kind },
  { title: "State", cell: (it) => badge(it.described?.state ?? it.state) },
  {
    title: "Members",
    kind: "number wide",
    cell: (it) => count(it.described?.members.length ?? it.members),
  },
  {
    title: "Topics",
    kind: "cut wide",
    cell: (it) => it.described?.topics.map(({ topic }) => topic).join(", "),
  },
  {
    title: "Lag",
    kind: "number wide",
    cell: ({ described }) => described && estimate(described.lag, described.lag_accuracy),
  },
  {
    title: "Behind by",
    kind: "number",
    cell: ({ described }) => described && span(described.lag_seconds),
  },
];

/** @param {{listed: Schemas["ListedGroup"]}} props */
function Row({ listed }) {
  const values = { group: listed.group, no_configs: true };
  const query = useGet("/groups/{group}", values, 10_000);
  return h(
    "tr",
    { class: staleClass(query) },
    cells(COLUMNS, { ...listed, described: query.data }),
  );
}

/** @param {Schemas["ListedGroup"][]} groups */
export const groupTable = (groups) =>
  table("Groups", COLUMNS, groups, (listed) => h(Row, { key: listed.group, listed }));

/** @param {{query: Record<string, string>}} props */
export function Groups({ query: { search = "" } }) {
  const groups = useGet("/groups", {}, 15_000);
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
    directory(groups, words, (it) => it.group, groupTable),
  );
}

/** One finding for each cause, the worst first. @param {Schemas["Explanation"][]} lines */
function causes(lines) {
  const rank = (/** @type {Schemas["Explanation"]} */ it) =>
    ["stuck", "waiting", "moving"].indexOf(it.progress);
  const sorted = lines.toSorted((a, b) => rank(a) - rank(b));
  const firsts = sorted.filter((line) => sorted.find((it) => it.cause === line.cause) === line);
  const found = firsts.map(({ progress, cause, topic, partition, member, explanation }) => {
    const others = lines.filter((it) => it.cause === cause).length - 1;
    const subject = partition === null ? (topic ?? member ?? "The group") : `${topic}/${partition}`;
    return finding(
      badge(progress),
      others > 0 ? `${subject} and ${others} more` : subject,
      explanation,
    );
  });
  return h("ul", { class: "findings" }, found);
}

/** @param {Schemas["Group"]} group @param {Schemas["Explanation"][]} lines */
function partitionTable({ partitions }, lines) {
  const most = Math.max(...partitions.map((it) => it.lag ?? 0));
  /** @param {Schemas["PartitionLag"]} it */
  const next = ({ topic, partition, committed }) => {
    const query = { partitions: `${partition}`, from: `${committed ?? "start"}`, order: "oldest" };
    return link(["topics", topic], `${topic}/${partition}`, query);
  };
  /** @param {Schemas["PartitionLag"]} it */
  const cause = (it) => {
    const line = lines.find((line) => line.topic === it.topic && line.partition === it.partition);
    return line && [badge(line.progress), line.cause.replaceAll(/[_-]/g, " ").toLowerCase()];
  };
  return table(
    "Partitions",
    [
      { title: "Partition", cell: next },
      { title: "Behind by", kind: "number", cell: (it) => span(it.lag_seconds) },
      {
        title: "Lag",
        kind: "number",
        cell: (it) => (it.lag === null ? "–" : estimate(it.lag, it.lag_accuracy)),
      },
      { title: "Compared", kind: "wide", cell: (it) => meter((it.lag ?? 0) / most) },
      { title: "Committed", kind: "number wide", cell: (it) => count(it.committed) },
      { title: "End", kind: "number wide", cell: (it) => count(it.end) },
      { title: "Cause", kind: "grow", cell: cause },
      { title: "Member", kind: "mono cut wide", cell: (it) => it.member ?? "–" },
    ],
    partitions,
  );
}

/** @param {Schemas["Member"][]} members */
const memberTable = (members) =>
  table(
    "Members",
    [
      { title: "Member", kind: "mono grow", cell: (it) => it.instance ?? it.member },
      { title: "Client", kind: "cut", cell: (it) => it.client },
      { title: "Host", cell: (it) => it.host ?? "–" },
      { title: "State", cell: (it) => badge(it.state) },
      { title: "Partitions", kind: "number", cell: (it) => count(it.partitions) },
    ],
    members,
  );

/** @param {{name: string}} props */
export function Group({ name }) {
  const query = useGet("/groups/{group}", { group: name, no_configs: true }, REFRESH_MS, SOON_MS);
  const explained = useGet("/groups/{group}/explain", { group: name }, 10_000);
  const { data, at } = query;
  const reload = () => {
    query.reload();
    explained.reload();
  };
  const line = h(Command, { line: commandLine("highwater", "group", "explain", name) });
  return h(
    Page,
    {
      title: name,
      section: "Groups",
      status: data && badge(data.state),
      actions: data && [resetOffsets(data, reload), deleteGroup(data)],
    },
    card("Progress", line, loaded(explained, causes)),
    loaded(query, (group) => {
      const seconds = { "Oldest record waits": remember(`wait ${name}`, at, group.lag_seconds) };
      const records = { "Records left": remember(`lag ${name}`, at, group.lag) };
      const { partitions, queues } = group;
      return [
        stats([
          [
            "Behind by",
            span(group.lag_seconds),
            `age of the oldest ${queues ? "unfinished" : "unread"} record`,
          ],
          ["Lag", estimate(group.lag, group.lag_accuracy), "records"],
          ["Members", count(group.members.length), group.assignor && `${group.assignor} assignor`],
          [
            queues ? "Queues" : "Partitions",
            count((queues ?? partitions).length),
            `of ${counted(group.topics.length, "topic")}`,
          ],
        ]),
        h(
          "div",
          { class: "pair" },
          card("Lag in time", null, h(Lines, { series: seconds, format: span })),
          card("Lag in records", null, h(Lines, { series: records, format: count })),
        ),
        partitions.length > 0 &&
          card("Partitions", null, partitionTable(group, explained.data ?? [])),
        queues && queues.length > 0 && queueCards(queues),
        group.members.length > 0 && card("Members", null, memberTable(group.members)),
        queues && h(Configs, { group: name }),
      ];
    }),
  );
}

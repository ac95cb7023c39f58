// One group: how far behind it is, and why.

import { Lines, meter } from "../charts.js";
import { REFRESH_MS, remember, SOON_MS, useGet } from "../load.js";
import { badge, Command, card, link, loaded, Page, recordLink, stats } from "../parts.js";
import { table } from "../table.js";
import { commandLine, count, counted, estimate, span } from "../text.js";
import { h } from "../vendor/preact.js";
import { givenUp } from "./dead-letters.js";
import { causesOf, finding } from "./findings.js";
import { deleteGroup, deleteOffsets, resetOffsets } from "./group-actions.js";
import { lagColumns } from "./lags.js";
import { Queues } from "./queues.js";

/** @param {Schemas["Explanation"][]} lines @param {Schemas["Group"]} [group] */
function progress(lines, group) {
  const found = causesOf(lines, group).map(({ line, subject }) =>
    finding(badge(line.progress), subject, line.explanation),
  );
  return h("ul", { class: "findings" }, found);
}

/** @param {Schemas["TopicLag"][]} topics */
function topicTable(topics) {
  /** @type {Column<Schemas["TopicLag"]>[]} */
  const columns = [
    {
      title: "Topic",
      kind: "grow",
      sortBy: (it) => it.topic,
      cell: (it) => link(["topics", it.topic]),
    },
    ...lagColumns((/** @type {Schemas["TopicLag"]} */ it) => it),
  ];
  return table("Topics", columns, topics);
}

/** @param {Schemas["Group"]} group @param {Schemas["Explanation"][]} lines */
function partitionTable({ partitions }, lines) {
  const most = Math.max(...partitions.map((it) => it.lag ?? 0));
  /** @param {Schemas["PartitionLag"]} it */
  const next = ({ topic, partition, committed }) =>
    recordLink(topic, partition, committed ?? "start", `${topic}/${partition}`);
  /** @param {Schemas["PartitionLag"]} it */
  const cause = (it) => {
    const line = lines.find((line) => line.topic === it.topic && line.partition === it.partition);
    return line && [badge(line.progress), line.cause.replaceAll(/[_-]/g, " ").toLowerCase()];
  };
  return table(
    "Partitions",
    [
      { title: "Partition", sortBy: (it) => `${it.topic}/${it.partition}`, cell: next },
      ...lagColumns((/** @type {Schemas["PartitionLag"]} */ it) => it),
      { title: "Relative lag", kind: "wide", cell: (it) => meter((it.lag ?? 0) / most) },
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
      actions: data && [
        resetOffsets(data, reload),
        data.topics.length > 0 && deleteOffsets(data, reload),
        deleteGroup(data),
      ],
    },
    card(
      "Progress",
      line,
      loaded(explained, (lines) => progress(lines, data)),
    ),
    loaded(query, (group) => {
      const seconds = {
        "Age of the oldest record": remember(`wait ${name}`, at, group.lag_seconds),
      };
      const records = { "Records left": remember(`lag ${name}`, at, group.lag) };
      const { partitions, queues } = group;
      return [
        stats([
          [
            "Time lag",
            span(group.lag_seconds),
            `age of the oldest ${queues ? "unfinished" : "unread"} record`,
          ],
          ["Lag", estimate(group.lag, group.lag_accuracy), "records"],
          ["Members", count(group.members.length), group.assignor && `${group.assignor} assignor`],
          queues
            ? ["Jobs given up", count(givenUp(queues)), "since the last reset"]
            : [
                "Partitions",
                count(partitions.length),
                `of ${counted(group.topics.length, "topic")}`,
              ],
        ]),
        h(
          "div",
          { class: "pair" },
          card("Lag in time", null, h(Lines, { series: seconds, format: span })),
          card("Lag in records", null, h(Lines, { series: records, format: count })),
        ),
        group.topics.length > 1 && card("Topics", null, topicTable(group.topics)),
        partitions.length > 0 &&
          card("Partitions", null, partitionTable(group, explained.data ?? [])),
        group.members.length > 0 && card("Members", null, memberTable(group.members)),
        queues && h(Queues, { group: name, queues }),
      ];
    }),
  );
}

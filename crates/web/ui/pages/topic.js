// One topic: its records, partitions, keys, readers and configs.

import { Columns, Lines, meter } from "../charts.js";
import { listing } from "../lists.js";
import { REFRESH_MS, SOON_MS, useGet } from "../load.js";
import { badge, button, Command, card, empty, link, loaded, Page, stats, tabs } from "../parts.js";
import { table } from "../table.js";
import { bytes, commandLine, count, counted, estimate, rate, sentence } from "../text.js";
import { useRef } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { configTable, isUnlimited, readableConfig, setAnyConfig } from "./configs.js";
import { GroupTable } from "./groups.js";
import { moveTable, startMove } from "./moves.js";
import { Produce } from "./produce.js";
import { unavailableNote } from "./reading.js";
import { content } from "./record.js";
import { Records } from "./records.js";
import { addPartitions, deleteTopic, trimTopic } from "./topic-actions.js";
import { condition, growth, size } from "./topics.js";

/** @typedef {{topic: Schemas["Topic"], query: Loaded<Schemas["Topic"]>}} Shown */

/** @param {{name: string, tab?: string, query: Record<string, string>}} props */
export function Topic({ name, tab, query: asked }) {
  const query = useGet("/topics/{topic}", { topic: name }, REFRESH_MS, SOON_MS);
  const { data } = query;
  const actions = data && [
    h(Produce, { topic: name, label: "Produce", kind: "primary", onDone: query.reload }),
    deleteTopic(name),
  ];
  return h(
    Page,
    { title: name, section: "Topics", status: data && !query.error && condition(data), actions },
    loaded(query, (topic) => [
      stats([
        ["Records", estimate(topic.records, topic.records_accuracy), retention(topic)],
        ["Rate", rate(query.error ? undefined : growth(query).at(-1)?.[1]), "records produced"],
        ["Size", bytes(size(topic)), "of one replica"],
        [
          "Partitions",
          count(topic.partitions.length),
          `${counted(topic.replicas, "replica")} each`,
        ],
      ]),
      tabs(["topics", name], tab, {
        Records: () => h(Records, { key: topic.topic_id, topic, asked }),
        Partitions: () => h(Partitions, { topic, query }),
        Keys: () => h(Keys, { name }),
        Readers: () => h(Readers, { name }),
        Configs: () => h(Configs, { topic, query }),
      }),
    ]),
  );
}

/** What limits the records that the topic keeps. @param {Schemas["Topic"]} topic */
function retention({ configs }) {
  const value = (/** @type {string} */ name) => configs.find((it) => it.name === name)?.value;
  const policy = value("cleanup.policy");
  // A user without the permission gets no configs.
  if (!policy) return undefined;
  if (policy === "compact") return "compacted: the last record of each key is kept";
  /** @param {string} name @param {string} suffix */
  const limit = (name, suffix) => {
    const text = value(name) ?? "-1";
    return isUnlimited(text) ? [] : [readableConfig(name, text) + suffix];
  };
  const limits = [...limit("retention.ms", ""), ...limit("retention.bytes", " per partition")];
  const compacted = policy.includes("compact") ? "compacted, " : "";
  return `${compacted}retention: ${limits.join(" or ") || "unlimited"}`;
}

/**
 * The records of a partition from an offset on. Offsets that were skipped after a loss hold none.
 * @param {Schemas["Partition"]} partition
 * @param {number} start
 */
function recordsFrom(partition, start) {
  let records = partition.high_watermark - start;
  for (const skipped of partition.skipped ?? []) {
    records -= Math.max(0, skipped.end_offset - Math.max(skipped.start_offset, start));
  }
  return records;
}

/** @param {Shown} props */
function Partitions({ topic, query }) {
  const explained = useGet("/topics/{topic}/explain", { topic: topic.topic }, 15_000).data ?? [];
  const first = useRef({ at: query.at, topic }).current;
  /** @param {Schemas["Partition"]} it */
  const perSecond = (it) => {
    const before = first.topic.partitions[it.partition];
    if (!before || before.error || it.error || query.at === first.at) return undefined;
    return (recordsFrom(it, before.high_watermark) * 1000) / (query.at - first.at);
  };
  const held = (/** @type {Schemas["Partition"]} */ it) => recordsFrom(it, it.log_start_offset);
  const most = Math.max(...topic.partitions.map(held));
  /** @param {Schemas["Partition"]} it */
  const remark = (it) => {
    const line = explained.find(
      (line) => line.partition === it.partition && line.progress !== "moving",
    );
    return line?.explanation ?? it.error ?? it.compaction?.message;
  };
  /** @param {Schemas["Partition"]} it */
  const replicas = (it) =>
    it.replicas.map((id) => {
      if (id === it.leader) return badge(`${id} (leader)`, "good");
      return it.in_sync.includes(id) ? badge(`${id}`) : badge(`${id} (out of sync)`, "warning");
    });
  /** @type {Column<Schemas["Partition"]>[]} */
  const columns = [
    {
      title: "Partition",
      cell: (it) => link(["topics", topic.topic], it.partition, { partitions: `${it.partition}` }),
    },
    { title: "Replicas", cell: replicas },
    { title: "Start", kind: "number wide", cell: (it) => count(it.log_start_offset) },
    { title: "End", kind: "number", cell: (it) => count(it.high_watermark) },
    { title: "Relative length", kind: "wide", cell: (it) => meter(held(it) / most) },
    {
      title: "Size",
      kind: "number",
      sortBy: (it) => it.log_bytes,
      cell: (it) => bytes(it.log_bytes),
    },
    { title: "Rate", kind: "number", cell: (it) => rate(perSecond(it)) },
    { title: "Note", kind: "grow", cell: remark },
    { title: "Action", kind: "action", cell: (it) => startMove(topic.topic, it, query.reload) },
  ];
  return h(
    Fragment,
    null,
    card("Rate", null, h(Lines, { series: { Records: growth(query) }, format: rate })),
    card(
      "Partitions",
      [addPartitions(topic, query.reload), trimTopic(topic, query.reload)],
      table("Partitions", columns, topic.partitions),
    ),
    topic.moves.length > 0 && card("Moves", null, moveTable(topic.moves, query.reload)),
    h(Command, { line: commandLine("highwater", "topic", "describe", topic.topic) }),
  );
}

/** @param {{name: string}} props */
function Keys({ name }) {
  const sample = useGet("/topics/{topic}/keys", { topic: name, decode: true }, 0);
  return loaded(sample, ({ keys, partitions, sampled_records: all, ...rest }) => {
    if (all === 0) return card("Keys", null, empty("No records to sample"));
    const percent = (/** @type {number} */ records) => `${((100 * records) / all).toFixed(1)} %`;
    const busiest = partitions.reduce((a, b) => (b.records > a.records ? b : a));
    const skew = (busiest.records * partitions.length) / all;
    const bars = partitions.map((it) => ({
      value: it.records,
      title: `partition ${it.partition}: ${percent(it.records)}`,
    }));
    /** @param {Schemas["KeyCount"]} it */
    const key = ({ key }) =>
      typeof key === "string" && key ? link(["topics", name], content(key), { key }) : content(key);
    /** @type {Column<Schemas["KeyCount"]>[]} */
    const columns = [
      { title: "Key", kind: "mono cut grow", cell: key },
      { title: "Partition", kind: "number", cell: (it) => it.partition },
      { title: "Records", kind: "number", cell: (it) => count(it.records) },
      { title: "Share", kind: "number", cell: (it) => percent(it.records) },
      {
        title: "Relative count",
        kind: "wide",
        cell: (it) => meter(it.records / (keys[0]?.records ?? 1)),
      },
    ];
    const label = rest.is_complete ? `all ${count(all)}` : `a sample: the newest ${count(all)}`;
    const spread =
      `Partition ${busiest.partition} has ${percent(busiest.records)} of them, ` +
      `${skew.toFixed(1)} times an even share. They have ${counted(rest.distinct_keys, "key")}` +
      (rest.without_key > 0 ? `, and ${count(rest.without_key)} have none.` : ".") +
      (rest.unavailable.length > 0 ? ` ${sentence(unavailableNote(rest.unavailable))}` : "");
    return [
      card(
        `Skew in ${label} records`,
        [
          skew >= 2 && all >= 100 && badge("skewed", "warning"),
          button("Sample again", sample.reload),
        ],
        h("p", null, spread),
        h(Columns, { label: "records by partition", bars, ends: ["0", `${bars.length - 1}`] }),
      ),
      keys.length > 0 && card("Most frequent keys", null, table("Keys", columns, keys)),
    ];
  });
}

/** @param {{name: string}} props */
function Readers({ name }) {
  const readers = useGet("/topics/{topic}/readers", { topic: name }, 60_000);
  const none = empty(
    "No group has committed offsets or queues here",
    h(Command, { line: commandLine("highwater", "consume", name, "-g", "readers") }),
  );
  const words = { title: "Groups", noun: "group", none };
  return listing(readers, words, (groups) => h(GroupTable, { groups, topic: name }));
}

/** @param {Shown} props */
function Configs({ topic: { topic, configs }, query }) {
  /** @type {import("./configs.js").Owner} */
  const owner = {
    name: topic,
    alter: (send, body) => send("patch", "/topics/{topic}", { topic }, body),
    reload: query.reload,
  };
  return h(
    Fragment,
    null,
    card("Configs", setAnyConfig(owner, configs), configTable(owner, configs)),
    h(Command, {
      line: commandLine("highwater", "topic", "alter", topic, "-c", "retention.ms=7d"),
    }),
  );
}

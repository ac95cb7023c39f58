// One topic: its records, partitions, keys, readers and configs.

import { change } from "../api.js";
import { Columns, Lines, meter } from "../charts.js";
import { Action, field } from "../forms.js";
import { REFRESH_MS, SOON_MS, useGet } from "../load.js";
import { href } from "../location.js";
import {
  badge,
  button,
  Command,
  card,
  empty,
  link,
  loaded,
  notice,
  Page,
  prose,
  stats,
  table,
  tabs,
} from "../parts.js";
import {
  bytes,
  commandLine,
  count,
  counted,
  estimate,
  rate,
  sentence,
  span,
  sum,
  ZONE,
} from "../text.js";
import { absolute, previewNotes } from "../times.js";
import { useRef, useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { moveTable } from "./cluster.js";
import { groupTable, offsetChanges } from "./groups.js";
import { content, Produce } from "./record.js";
import { Records } from "./records.js";
import { condition, growth, size } from "./topics.js";

/** @typedef {{topic: Schemas["Topic"], query: Loaded<Schemas["Topic"]>}} Shown */

/** @param {{name: string, tab?: string, query: Record<string, string>}} props */
export function Topic({ name, tab, query: asked }) {
  const query = useGet("/topics/{topic}", { topic: name }, REFRESH_MS, SOON_MS);
  const { data } = query;
  const actions = data && [
    h(Produce, { topic: name, label: "Produce", kind: "primary", onDone: query.reload }),
    h(Delete, { topic: data, query }),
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

/** @param {Schemas["Topic"]} topic */
function retention({ configs }) {
  const value = (/** @type {string} */ name) => configs.find((it) => it.name === name)?.value;
  if (value("cleanup.policy") === "compact") return "the last of each key is kept";
  const ms = Number(value("retention.ms"));
  return ms >= 0 ? `kept for ${span(ms / 1000)}` : ms < 0 && "kept for any time";
}

/** @param {Shown} props */
function Delete({ topic: { topic } }) {
  // That of the topic whose loss was shown, even if another takes its name meanwhile.
  const id = useRef("");
  return h(Action, {
    title: `Delete ${topic}`,
    verb: "Delete",
    confirm: topic,
    preview: async () => {
      const { data, notes } = await change("delete", "/topics/{topic}", { topic, dry_run: true });
      id.current = data.topic_id;
      const lost = `${counted(data.records, "record")} in ${counted(data.partitions, "partition")}`;
      const doubts = notes.filter((it) => it.startsWith("warning")).map((it) => h("p", null, it));
      return notice("warning", `This deletes ${lost}. It cannot be undone.`, doubts);
    },
    apply: async () => {
      await change("delete", "/topics/{topic}", { topic, topic_id: id.current });
      location.assign(href(["topics"]));
    },
  });
}

/** @param {Shown} props */
function Trim({ topic: { topic }, query }) {
  // The offsets whose loss was shown, even if `end` or `@-1h` mean others meanwhile.
  const shown = useRef(/** @type {Schemas["OffsetChange"][]} */ ([]));
  /** @param {Values} body */
  const trim = (body) => change("post", "/topics/{topic}/trim", { topic }, body);
  return h(Action, {
    title: `Trim ${topic}`,
    verb: "Trim",
    confirm: topic,
    fields: [
      field("Delete the records before", "before", {
        required: true,
        hint:
          `end for all, @-7d for what is older than a week, @2026-01-01 10:00 (${ZONE}), ` +
          "-1000 to keep 1,000 in each partition, or an offset",
      }),
      field("Partitions", "partitions", { placeholder: "all" }),
    ],
    preview: async ({ before, partitions }) => {
      const body = { before: absolute(before), partitions: partitions || null, dry_run: true };
      const { data, notes } = await trim(body);
      shown.current = data;
      const lost = counted(sum(data.map((it) => Number(it.to) - Number(it.from))), "record");
      return [
        previewNotes(notes),
        notice("warning", `This deletes ${lost}. It cannot be undone.`),
        offsetChanges(data),
      ];
    },
    apply: async () => {
      for (const { partition, from, to } of shown.current) {
        if (to !== from) await trim({ before: `${to}`, partitions: `${partition}` });
      }
      query.reload();
    },
  });
}

/** @param {Shown} props */
function partitionActions(props) {
  const { topic, topic_id, partitions } = props.topic;
  return [
    h(Action, {
      title: `Add partitions to ${topic}`,
      verb: "Add",
      label: "Add partitions",
      fields: field("Partitions in total", "partitions", {
        type: "number",
        min: partitions.length + 1,
        required: true,
        hint: "Keys then go to other partitions. Partitions cannot be removed.",
      }),
      apply: (body) =>
        change("post", "/topics/{topic}/partitions", { topic }, body).then(props.query.reload),
    }),
    // Its dialog closes if another topic takes the name.
    h(Trim, { key: topic_id, ...props }),
  ];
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
      if (id === it.leader) return badge(`${id} leads`, "good");
      return it.in_sync.includes(id) ? badge(`${id}`) : badge(`${id} behind`, "warning");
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
    { title: "Offsets held", kind: "wide", cell: (it) => meter(held(it) / most) },
    { title: "Size", kind: "number", cell: (it) => bytes(it.log_bytes) },
    { title: "Rate", kind: "number", cell: (it) => rate(perSecond(it)) },
    { title: "Remark", kind: "grow", cell: remark },
  ];
  return h(
    Fragment,
    null,
    card("Rate", null, h(Lines, { series: { Records: growth(query) }, format: rate })),
    card(
      "Partitions",
      partitionActions({ topic, query }),
      table("Partitions", columns, topic.partitions),
    ),
    topic.moves.length > 0 && card("Moves", null, moveTable(topic.moves)),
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
        title: "Compared",
        kind: "wide",
        cell: (it) => meter(it.records / (keys[0]?.records ?? 1)),
      },
    ];
    const label = rest.is_complete ? `all ${count(all)}` : `a sample: the newest ${count(all)}`;
    const spread =
      `Partition ${busiest.partition} has ${percent(busiest.records)} of them, ` +
      `${skew.toFixed(1)} times an even share. They have ${counted(rest.distinct_keys, "key")}` +
      (rest.without_key > 0 ? `, and ${count(rest.without_key)} have none.` : ".") +
      (rest.unavailable.length > 0
        ? ` Partitions ${rest.unavailable.join(", ")} did not respond.`
        : "");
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
  return card(
    "Groups",
    null,
    loaded(readers, (all) => (all.length > 0 ? groupTable(all) : none)),
  );
}

/** @param {{topic: string, config: Schemas["TopicConfig"], onDone: () => void}} props */
function Alter({ topic, config: { name, value, documentation }, onDone }) {
  const [isLossy, setLossy] = useState(false);
  /** @param {string | undefined} to @param {boolean} dry_run */
  const alter = (to, dry_run) => {
    const body = to ? { config: { [name]: to } } : { unset: [name] };
    return change("patch", "/topics/{topic}", { topic }, { ...body, dry_run });
  };
  const hint = `${sentence(documentation)} Leave it empty for the default.`;
  return h(Action, {
    title: `Change ${name}`,
    verb: "Change",
    kind: "slight",
    confirm: isLossy ? topic : undefined,
    fields: field("Value", "to", { defaultValue: value, hint }),
    preview: async ({ to }) => {
      const { data } = await alter(to, true);
      const lost = data[0]?.records_lost ?? 0;
      const losses = lost > 0 ? [`deletes up to ${counted(lost, "record")}`] : [];
      if (data[0]?.may_lose_more) losses[0] = "may delete records that cannot be counted now";
      if (name === "cleanup.policy" && to?.includes("compact") && !value.includes("compact")) {
        losses.push("deletes all but the last record of each key");
      }
      setLossy(losses.length > 0);
      const text = `From ${value} to ${data[0]?.to ?? "the default"}.`;
      return notice(
        losses.length > 0 ? "warning" : "plain",
        text,
        losses.map((it) => ` This ${it}.`),
      );
    },
    apply: ({ to }) => alter(to, false).then(onDone),
  });
}

/** @param {Shown} props */
function Configs({ topic: { topic, configs }, query }) {
  /** @type {Column<Schemas["TopicConfig"]>[]} */
  const columns = [
    { title: "Name", kind: "mono", cell: (it) => it.name },
    { title: "Value", kind: "mono", cell: (it) => it.value },
    {
      title: "Source",
      cell: (it) => (it.source === "topic" ? badge("set here", "good") : "default"),
    },
    {
      title: "Meaning",
      kind: "grow wide quiet",
      cell: (it) => h("p", null, prose(it.documentation)),
    },
    { title: "Action", cell: (config) => h(Alter, { topic, config, onDone: query.reload }) },
  ];
  return h(
    Fragment,
    null,
    card("Configs", null, table("Configs", columns, configs)),
    h(Command, {
      line: commandLine("highwater", "topic", "alter", topic, "-c", "retention.ms=7d"),
    }),
  );
}

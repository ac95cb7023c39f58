// The list of topics. Names come first; figures are asked for the rows in view only.

import { staleClass } from "../freshness.js";
import { directory } from "../lists.js";
import { adaptTo, rates, remember, SOON_MS, useGet } from "../load.js";
import { badge, empty, link, Page } from "../parts.js";
import { cells, table } from "../table.js";
import { bytes, count, estimate, rate, sum } from "../text.js";
import { h } from "../vendor/preact.js";
import { CreateTopic } from "./topic-actions.js";

/** @param {Schemas["Topic"]} topic */
export const size = (topic) => sum(topic.partitions.map((it) => it.log_bytes));

/** Records per second, as far as this tab has seen. @param {Loaded<Schemas["Topic"]>} query */
export function growth({ data, at }) {
  if (!data) return [];
  const isKnown = data.partitions.every((it) => it.error === null);
  const end = isKnown ? sum(data.partitions.map((it) => it.high_watermark)) : null;
  return rates(remember(`topic ${data.topic_id}`, at, end));
}

/** @param {Schemas["Topic"]} topic */
export function condition({ partitions, moves }) {
  const offline = partitions.filter((it) => it.leader === null || it.error !== null).length;
  const behind = partitions.filter((it) => it.in_sync.length < it.replicas.length).length;
  if (offline > 0) return badge(`${offline} offline`, "bad");
  if (behind > 0) return badge(`${behind} under-replicated`, "warning");
  return moves.length > 0 ? badge(`${moves.length} moving`, "plain") : badge("ok");
}

/** @type {Column<Schemas["ListedTopic"] & {query?: Loaded<Schemas["Topic"]>}>[]} */
const COLUMNS = [
  {
    title: "Topic",
    kind: "grow",
    sortBy: (it) => it.topic,
    cell: (it) => link(["topics", it.topic]),
  },
  {
    title: "State",
    cell: ({ query }) => (query?.error ? badge("unknown") : query?.data && condition(query.data)),
  },
  {
    title: "Partitions",
    kind: "number wide",
    sortBy: (it) => it.partitions,
    cell: (it) => count(it.partitions),
  },
  {
    title: "Replicas",
    kind: "number wide",
    sortBy: (it) => it.replicas,
    cell: (it) => it.replicas,
  },
  {
    title: "Records",
    kind: "number",
    cell: ({ query }) => query?.data && estimate(query.data.records, query.data.records_accuracy),
  },
  {
    title: "Size",
    kind: "number wide",
    cell: ({ query }) => query?.data && bytes(size(query.data)),
  },
  {
    title: "Rate",
    kind: "number wide",
    cell: ({ query }) => query && rate(growth(query).at(-1)?.[1]),
  },
];

/** @param {{listed: Schemas["ListedTopic"]}} props */
function Row({ listed }) {
  const query = useGet("/topics/{topic}", { topic: listed.topic }, 10_000, SOON_MS);
  return h("tr", { class: staleClass(query) }, cells(COLUMNS, { ...listed, query }));
}

/** @param {{query: Record<string, string>}} props */
export function Topics({ query: { search = "" } }) {
  const topics = useGet("/topics", {}, 15_000);
  adaptTo(topics.data?.length);
  const none = empty("No topics yet", h("p", null, "Create one to produce records to."));
  const words = { noun: "topic", search, none, line: "highwater topic list" };
  /** @param {Schemas["ListedTopic"][]} found */
  const show = (found) =>
    table("Topics", COLUMNS, found, (listed) => h(Row, { key: listed.topic, listed }));
  return h(
    Page,
    { title: "Topics", actions: h(CreateTopic, null) },
    directory(topics, words, (it) => it.topic, show),
  );
}

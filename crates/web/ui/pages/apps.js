// Stream processing apps: their stages, and what holds their time back.

import { listing } from "../lists.js";
import { useGet } from "../load.js";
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
  recordLink,
  scrolling,
  stats,
  tabs,
} from "../parts.js";
import { table } from "../table.js";
import { bytes, commandLine, count, counted, span, sum } from "../text.js";
import { Fragment, h } from "../vendor/preact.js";
import { graph, watermark } from "./graph.js";
import { content } from "./record.js";

/** @type {Record<string, string>} */
const HOLDS = {
  oldest: "its watermark is the lowest",
  unconfirmed: "its leader does not respond, or a transaction is open in it",
  no_recent_events: "it is quiet and has had no recent event",
};

/** @param {number} copies */
const state = (copies) => (copies > 0 ? badge("running", "good") : badge("stopped"));

export function Apps() {
  const apps = useGet("/apps", {}, 30_000);
  /** @type {Column<Schemas["ListedApp"]>[]} */
  const columns = [
    { title: "App", kind: "grow", cell: (it) => link(["apps", it.app]) },
    { title: "State", cell: (it) => state(it.copies) },
    { title: "Copies", kind: "number", cell: (it) => it.copies },
    { title: "Stages", kind: "number wide", cell: (it) => it.stages },
    { title: "Tasks", kind: "number wide", cell: (it) => it.tasks },
  ];
  const none = empty(
    "No app has run here",
    h("p", null, "Programs built on highwater-streams appear here. To try one, in the checkout:"),
    h(Command, { line: "cargo run --example iot -- --feed && cargo run --example iot" }),
  );
  const words = { title: "Stream processing apps", noun: "app", none, line: "highwater app list" };
  return h(
    Page,
    { title: "Apps" },
    listing(apps, words, (all) => table("Apps", columns, all)),
  );
}

/**
 * One that restores its state may have yet to look at its inputs.
 * @param {Schemas["Task"]} task
 */
const knowsLag = (task) => task.lag > 0 || task.restore_records_left === null;

/** @param {Schemas["Task"]} task */
function heldBy({ held_by: hold, restore_records_left: left, reported_at_ms }) {
  if (left === 0) return "the restore of its state";
  if (left !== null) return `the restore of its state, ${counted(left, "record")} left`;
  if (!hold) return "–";
  const { topic, partition, since_ms, reason } = hold;
  const why =
    typeof reason === "string"
      ? (HOLDS[reason] ?? reason)
      : `it waits for task ${reason.upstream.task} of the stage before`;
  const lasted = span(Math.max(0, reported_at_ms - since_ms) / 1000);
  return [
    h("b", null, link(["topics", topic], `${topic}/${partition}`, { partitions: `${partition}` })),
    ` for ${lasted}: ${why}`,
  ];
}

/** @param {Schemas["App"]} app */
function stages(app) {
  const running = app.tasks.filter((task) => app.copies.includes(task.owner));
  const notes = running.flatMap(({ stage, partition, notes = [] }) =>
    notes.map((note) => h("p", null, prose(`task ${stage}/${partition}: ${note}`))),
  );
  const ago = (/** @type {number} */ ms) =>
    `${span(Math.max(0, Math.round((Date.now() - ms) / 1000)))} ago`;
  /** @type {Column<Schemas["Task"]>[]} */
  const columns = [
    { title: "Task", cell: (it) => `${it.stage}/${it.partition}` },
    {
      title: "Watermark",
      kind: "mono",
      help: "The event time up to which the task treats its input as complete.",
      cell: (it) => watermark([it]) ?? "–",
    },
    {
      title: "Held by",
      kind: "grow",
      help: "The input that keeps the task's watermark from advancing.",
      cell: heldBy,
    },
    {
      title: "Lag",
      kind: "number",
      cell: (it) => (running.includes(it) && knowsLag(it) ? count(it.lag) : "–"),
    },
    { title: "State", kind: "number wide", cell: (it) => bytes(it.state_bytes) },
    { title: "Reported", kind: "number wide", cell: (it) => ago(it.reported_at_ms) },
  ];
  if (app.stages.length === 0) return card("Stages", null, empty("No plan until the app starts"));
  return [
    notes.length > 0 && notice("warning", ...notes),
    card("Stages", null, scrolling("Graph of the stages", graph(app))),
    card("Tasks", null, table("Tasks", columns, app.tasks)),
    h(Command, { line: commandLine("highwater", "app", "describe", app.app) }),
  ];
}

/** @param {{app: string, kind: "late" | "dead"}} props */
function SetAside({ app, kind }) {
  const records = useGet(`/apps/{app}/${kind}`, { app }, 0);
  /** @param {Schemas["SetAside"]} it */
  const origin = ({ from }) =>
    from ? recordLink(from.topic, from.partition, from.offset) : "computed";
  /** @type {Column<Schemas["SetAside"]>[]} */
  const columns = [
    { title: "From", cell: origin },
    { title: "Step", cell: (it) => it.step },
    { title: "Reason", kind: "grow", cell: (it) => it.reason },
    { title: "Key", kind: "mono cut", cell: (it) => content(it.key) },
    { title: "Value", kind: "mono cut", cell: (it) => content(it.value) },
  ];
  const title =
    kind === "late" ? "Events that came too late" : "Records that could not be processed";
  return h(
    Fragment,
    null,
    card(
      title,
      button("Refresh", records.reload),
      loaded(records, (all) =>
        all.length > 0 ? table(title, columns, all.toReversed()) : empty("None"),
      ),
    ),
    h(Command, { line: commandLine("highwater", "app", kind, app) }),
  );
}

/** @param {{name: string, tab?: string}} props */
export function App({ name, tab }) {
  const query = useGet("/apps/{app}", { app: name }, 10_000);
  const status = query.data && state(query.data.copies.length);
  return h(
    Page,
    { title: name, section: "Apps", status },
    loaded(query, (app) => {
      const [day, hour] = watermark(app.tasks)?.split(/(?<=\d) /) ?? [];
      // A task that nobody runs reports nothing, while its input grows.
      const isCurrent = app.tasks.every((task) => app.copies.includes(task.owner));
      const isKnown = isCurrent && app.tasks.every(knowsLag);
      const lag = isKnown ? count(sum(app.tasks.map((it) => it.lag))) : "see its group";
      return [
        stats([
          ["Watermark", hour ?? day ?? "–", hour && `on ${day}, the lowest`],
          ["Lag", link(["groups", name], lag), "input records"],
          [
            "State",
            bytes(sum(app.tasks.map((it) => it.state_bytes))),
            `in ${counted(app.tasks.length, "task")}`,
          ],
          ["Copies", count(app.copies.length), "running"],
        ]),
        tabs(["apps", name], tab, {
          Stages: () => stages(app),
          Late: () => h(SetAside, { app: name, kind: "late" }),
          Dead: () => h(SetAside, { app: name, kind: "dead" }),
        }),
      ];
    }),
  );
}

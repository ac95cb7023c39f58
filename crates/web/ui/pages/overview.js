// What needs attention, first; then how busy the cluster is.

import { get, isRefusal } from "../api.js";
import { Lines } from "../charts.js";
import { adaptTo, remember, useGet, useLoaded } from "../load.js";
import { href } from "../location.js";
import { badge, Command, card, empty, link, loaded, Page, stats } from "../parts.js";
import { bytes, count, counted, estimate, sum } from "../text.js";
import { useEffect } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";
import { brokerTable } from "./cluster.js";
import { causesOf, finding } from "./findings.js";
import { describeGroups } from "./lags.js";
import { CreateTopic } from "./topic-actions.js";

/** Each of these queries asks every broker. */
const SURVEY_MS = 10_000;
/** Explaining a group asks every broker too, so only the groups that are furthest behind are. */
const EXPLAINED_GROUPS = 20;

/** @param {AbortSignal} signal */
async function findStuck(signal) {
  const { data: all, notes } = await get("/groups", {}, signal);
  adaptTo(all.length);
  const described = [...(await describeGroups(all, signal)).values()];
  described.sort((a, b) => (b.lag_seconds ?? 0) - (a.lag_seconds ?? 0) || b.lag - a.lag);
  const stuck = [];
  let explained = 0;
  for (const group of described.slice(0, EXPLAINED_GROUPS)) {
    const values = { group: group.group };
    const answer = await get("/groups/{group}/explain", values, signal).catch(() => undefined);
    if (!answer) continue;
    explained += 1;
    const [worst] = causesOf(answer.data, group);
    if (worst?.line.progress === "stuck") stuck.push({ group, line: worst.line });
  }
  return { data: { stuck, explained, measured: described.length, total: all.length }, notes };
}

/** @param {Awaited<ReturnType<typeof findStuck>>["data"]} survey */
function groupFindings({ stuck, explained, measured, total }) {
  const found = stuck.map(({ group, line }) => {
    const lag = estimate(group.lag, group.lag_accuracy);
    const where = line.partition === null ? "" : `in ${line.topic}/${line.partition}, `;
    const subject = ["Group ", link(["groups", group.group]), ` has a lag of ${lag}`];
    return finding(badge("stuck"), subject, where + line.explanation);
  });
  const coverage =
    `the console measured the lag of ${count(measured)} of ${counted(total, "group")}, and ` +
    `diagnosed the ${count(explained)} furthest behind`;
  const rest =
    explained < total &&
    finding(badge("partial"), link(["groups"], "Other groups may be stuck"), coverage);
  return h("ul", { class: "findings" }, found, rest);
}

function Attention() {
  const health = useGet("/cluster/health", {}, SURVEY_MS);
  const groups = useLoaded("stuck", findStuck, 3 * SURVEY_MS);
  const findings = loaded({ ...health, notes: [] }, ({ findings }) => {
    const found = findings.map(({ state, broker, reason, message }) =>
      finding(badge(state), broker === null ? reason : `${reason} on broker ${broker}`, message),
    );
    const fine = finding(badge("ok"), "The brokers are healthy", "no broker reports a problem");
    return h("ul", { class: "findings" }, found.length > 0 ? found : fine);
  });
  const stuck = loaded(groups, groupFindings);
  const worstFirst = health.data?.findings.length === 0 ? [stuck, findings] : [findings, stuck];
  return card("Health", h(Command, { line: "highwater cluster health" }), ...worstFirst);
}

function Traffic() {
  const clients = useGet("/cluster/clients", {}, 3000, 0);
  /** The console's own questions are not what people want to see. @param {Schemas["Client"]} it */
  const counts = (it) =>
    it.client_id !== "highwater-web" || it.produces_to.length + it.consumes_from.length > 0;
  const busy = clients.data?.filter(counts);
  /** @param {"in" | "out"} way */
  const series = (way) => {
    const total = busy && sum(busy.map((it) => it[`bytes_${way}_per_second`]));
    return remember(`traffic ${way}`, clients.at, total);
  };
  const format = (/** @type {number} */ value) => `${bytes(value)}/s`;
  return card(
    "Traffic of clients",
    clients.data && link(["cluster", "clients"], counted(clients.data.length, "connection")),
    loaded({ ...clients, notes: [] }, () =>
      h(Lines, { series: { In: series("in"), Out: series("out") }, format }),
    ),
  );
}

export function Overview() {
  const cluster = useGet("/cluster", {}, SURVEY_MS);
  const brokers = useGet("/cluster/brokers", {}, SURVEY_MS);
  adaptTo(cluster.data?.topics);
  const isRefused = isRefusal(cluster.error);
  useEffect(() => {
    // A user who has not asked for the overview should not land on its refusal.
    if (isRefused && !location.hash) location.replace(href(["topics"]));
  }, [isRefused]);
  const firstSteps = empty(
    "Begin with a topic",
    h("p", null, "A topic keeps records in order. Create one, and then produce to it."),
    h(CreateTopic, null),
    h(Command, { line: "highwater topic create greetings" }),
  );
  if (isRefused) {
    const own = h("p", null, "See your ", link(["topics"]), " and your ", link(["groups"]), ".");
    return h(
      Page,
      { title: "Overview" },
      h(Attention, null),
      h("section", { class: "card" }, empty("You have no permission on the cluster", own)),
    );
  }
  return h(
    Page,
    { title: "Overview" },
    cluster.data?.topics === 0 && h("section", { class: "card" }, firstSteps),
    h(Attention, null),
    loaded({ ...cluster, notes: [] }, (it) =>
      stats([
        ["Brokers up", `${it.brokers_up} of ${it.brokers}`, `version ${it.version || "unknown"}`],
        ["Topics", link(["topics"], count(it.topics)), counted(it.partitions, "partition")],
        ["Stored", bytes(it.log_bytes), "with all replicas"],
        ["Free", bytes(it.least_free_bytes), "on the fullest disk"],
      ]),
    ),
    h(Traffic, null),
    card("Brokers", null, loaded({ ...brokers, notes: [] }, brokerTable)),
  );
}

// What needs attention, first; then how busy the cluster is.

import { get, isRefusal } from "../api.js";
import { Lines } from "../charts.js";
import { adaptTo, remember, useGet, useLoaded } from "../load.js";
import { badge, Command, card, empty, link, loaded, Page, prose, stats } from "../parts.js";
import { bytes, count, counted, sum } from "../text.js";
import { h } from "../vendor/preact.js";
import { brokerTable } from "./cluster.js";
import { CreateTopic } from "./topic-actions.js";

/** Each of these queries asks every broker. */
const SURVEY_MS = 10_000;
/** Explaining a group costs several calls, so only so many are, those with members first. */
const EXPLAINED_GROUPS = 20;

/** @param {AbortSignal} signal */
async function findStuck(signal) {
  const { data: all, notes } = await get("/groups", {}, signal);
  adaptTo(all.length);
  // Among very many, those without members are as a rule left over.
  const likely = all.filter((it) => it.members > 0 || all.length <= 10 * EXPLAINED_GROUPS);
  const asked = likely.toSorted((a, b) => b.members - a.members).slice(0, EXPLAINED_GROUPS);
  const stuck = [];
  let explained = 0;
  for (const { group } of asked) {
    const answer = await get("/groups/{group}/explain", { group }, signal).catch(() => undefined);
    const first = answer?.data.find((line) => line.progress === "stuck");
    if (first) stuck.push({ group, explanation: first.explanation });
    if (answer) explained += 1;
  }
  return { data: { stuck, explained, groups: all.length }, notes };
}

/** @param {Children} state @param {Children} subject @param {string} explanation */
export const finding = (state, subject, explanation) =>
  h("li", null, state, h("div", null, h("b", null, subject), h("p", null, prose(explanation))));

function Attention() {
  const health = useGet("/cluster/health", {}, SURVEY_MS);
  const groups = useLoaded("stuck", findStuck, 3 * SURVEY_MS);
  const findings = loaded({ ...health, notes: [] }, ({ findings }) => {
    const found = findings.map(({ state, broker, reason, message }) =>
      finding(badge(state), broker === null ? reason : `${reason} on broker ${broker}`, message),
    );
    const fine = finding(badge("ok"), "The cluster is healthy", "no broker reports a problem");
    return h("ul", { class: "findings" }, found.length > 0 ? found : fine);
  });
  const stuck = loaded(groups, ({ stuck, explained, groups }) => {
    const found = stuck.map(({ group, explanation }) =>
      finding(badge("stuck"), ["Group ", link(["groups", group])], explanation),
    );
    const rest = `${count(explained)} of ${counted(groups, "group")} were looked at`;
    const note =
      explained < groups && finding(badge("sample"), link(["groups"], "All groups"), rest);
    return h("ul", { class: "findings" }, found, note);
  });
  return card("Health", h(Command, { line: "highwater cluster health" }), findings, stuck);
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
  const firstSteps = empty(
    "Begin with a topic",
    h("p", null, "A topic keeps records in order. Create one, and then produce to it."),
    h(CreateTopic, null),
    h(Command, { line: "highwater topic create greetings" }),
  );
  if (isRefusal(cluster.error)) {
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

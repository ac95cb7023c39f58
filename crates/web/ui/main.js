// The frame of the console: login, navigation, and the page that the address asks for.

import { Failure, get, hasToken, logOut } from "./api.js";
import { Dialogs } from "./dialog.js";
import { useLoaded } from "./load.js";
import { href, usePlace } from "./location.js";
import { Access } from "./pages/access.js";
import { App, Apps } from "./pages/apps.js";
import { Broker } from "./pages/broker.js";
import { Cluster } from "./pages/cluster.js";
import { Group } from "./pages/group.js";
import { Groups } from "./pages/groups.js";
import { Login } from "./pages/login.js";
import { Overview } from "./pages/overview.js";
import { Subject, Subjects } from "./pages/schemas.js";
import { Topic } from "./pages/topic.js";
import { Topics } from "./pages/topics.js";
import { button, empty, link, notice, Page, problem, prose } from "./parts.js";
import { Session } from "./session.js";
import { visible } from "./text.js";
import { useEffect, useState } from "./vendor/hooks.js";
import { Fragment, h, options, render } from "./vendor/preact.js";

const THEME = "highwater.theme";
/** The sections, each with the strokes of its icon. */
const SECTIONS = {
  Overview: "M2 10h3l2-6 4 12 2-6h5",
  Topics: "M3 5h14M3 10h14M3 15h9",
  Groups: "M2 10h5m0 0 5-6h6M7 10h11M7 10l5 6h6",
  Schemas: "M7 3C3 3 7 10 3 10c4 0 0 7 4 7M13 3c4 0 0 7 4 7-4 0 0 7-4 7",
  Apps: "M2 3h6v5H2zM12 12h6v5h-6zM5 8v6.5h7",
  Cluster: "M3 3h14v6H3zM3 11h14v6H3zM6 6h1M6 14h1",
  Access: "M4 9h12v8H4zM7 9V6a3 3 0 0 1 6 0v3",
};

// Every text node passes here, so no name or record can hide or reorder what stands beside it.
options.vnode = (node) => {
  if (typeof node.props === "string") Object.assign(node, { props: visible(node.props) });
};

/** @param {import("./location.js").Place} place */
function page({ parts: [section = "overview", name, tab, innerTab], query }) {
  const key = `${section}/${name}`;
  switch (section) {
    case "overview":
      return h(Overview, null);
    case "topics":
      return name ? h(Topic, { key, name, tab, query }) : h(Topics, { query });
    case "groups":
      return name ? h(Group, { key, name }) : h(Groups, { query });
    case "schemas":
      return name ? h(Subject, { key, name, tab, query }) : h(Subjects, { query });
    case "apps":
      return name ? h(App, { key, name, tab }) : h(Apps, null);
    case "cluster":
      if (name === "brokers" && tab) return h(Broker, { key: tab, id: tab, tab: innerTab, query });
      return h(Cluster, { tab: name, query });
    case "access":
      return h(Access, { tab: name, query });
    default:
      return h(Page, { title: "Not found" }, empty("No such page", link([], "Go to the overview")));
  }
}

function switchTheme() {
  const { style } = document.documentElement;
  const usual = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const wanted = (style.colorScheme || usual) === "dark" ? "light" : "dark";
  style.colorScheme = wanted === usual ? "" : wanted;
  localStorage.setItem(THEME, style.colorScheme);
}

function LogOut() {
  const [error, setError] = useState(/** @type {Error | null} */ (null));
  const failure = `you are still logged in, because the logout failed: ${error?.message}`;
  return h(
    Fragment,
    null,
    error && notice("bad", prose(failure)),
    button("Log out", () => logOut().catch(setError), "slight"),
  );
}

/** @param {string} section @param {{user: string, method: string}} session */
function sidebar(section, { user, method }) {
  const links = Object.entries(SECTIONS).map(([title, d]) => {
    const slug = title.toLowerCase();
    const icon = h("svg", { viewBox: "0 0 20 20", "aria-hidden": true }, h("path", { d }));
    return h("a", { href: href([slug]), "aria-current": slug === section && "page" }, icon, title);
  });
  return h(
    "header",
    { class: "side" },
    button("Skip to the page", () => document.querySelector("h1")?.focus(), "skip"),
    h("a", { class: "brand", href: "#/" }, h("img", { src: "icon.svg", alt: "" }), "Highwater"),
    h("nav", { "aria-label": "Sections" }, links),
    h(
      "div",
      { class: "user" },
      method !== "none" && h("span", null, user),
      hasToken() && h(LogOut, null),
      button("Light / dark", switchTheme, "slight"),
    ),
  );
}

async function identify() {
  const refused = (/** @type {unknown} */ error) => {
    if (error instanceof Failure && error.status === 401) return undefined;
    throw error;
  };
  const [logins, user] = await Promise.all([
    get("/session", {}),
    get("/whoami", {}).catch(refused),
  ]);
  return { data: { logins: logins.data, user: user?.data }, notes: [] };
}

function Console() {
  const place = usePlace();
  const { data, error, reload } = useLoaded("identity", identify, 0);
  const [hasEnded, setEnded] = useState(false);
  useEffect(() => {
    const onEnd = () => {
      setEnded(true);
      reload();
    };
    if (data?.user) addEventListener("loggedout", onEnd, { once: true });
    return () => removeEventListener("loggedout", onEnd);
  }, [data]);
  if (error) return h("main", { class: "alone" }, problem(error), button("Try again", reload));
  if (!data) return h("p", { class: "starting" }, "Highwater");
  if (!data.user) return h(Login, { methods: data.logins.methods, hasEnded, onDone: reload });
  const isRestricted = data.logins.requires_login && !data.user.admin;
  const session = {
    isReadOnly: data.logins.read_only,
    isRestricted,
    user: data.user.principal.replace(/^User:/, ""),
    method: data.user.method,
  };
  return h(
    Session.Provider,
    { value: session },
    sidebar(place.parts[0] ?? "overview", session),
    h("main", null, h(Dialogs, null, page(place))),
  );
}

addEventListener("keydown", (event) => {
  const isTyping =
    event.target instanceof Element && event.target.closest("input, textarea, dialog");
  const search = document.querySelector("input[type=search]");
  if (event.key === "/" && !isTyping && search instanceof HTMLElement) {
    event.preventDefault();
    search.focus();
  }
});
document.documentElement.style.colorScheme = localStorage.getItem(THEME) ?? "";
const root = document.getElementById("console") ?? document.body;
root.replaceChildren();
render(h(Console, null), root);

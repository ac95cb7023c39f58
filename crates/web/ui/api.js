// Requests to the API.

const TOKEN = "highwater.token";

/** An error as the API tells it. */
export class Failure extends Error {
  /** @param {number} status @param {Partial<Schemas["Error"]>} told */
  constructor(status, told) {
    super(told.message ?? `the broker answered with status ${status}`);
    this.status = status;
    this.told = told;
  }
}

/** Whether the user lacks a right. @param {unknown} error */
export const isRefusal = (error) => error instanceof Failure && error.status === 403;

/** Whether this tab has logged in. */
export const hasToken = () => sessionStorage.getItem(TOKEN) !== null;

/** Logs in, and keeps a token in place of the credential. @param {string} authorization */
export async function logIn(authorization) {
  const answer = await send("POST", url("/session", {}), { headers: { authorization } });
  sessionStorage.setItem(TOKEN, parse(await answer.text()).token);
}

export async function logOut() {
  await send("DELETE", url("/session", {})).catch(() => {});
  sessionStorage.removeItem(TOKEN);
  location.reload();
}

/**
 * @template {PathOf<"get">} P
 * @param {P} path @param {Values} values @param {AbortSignal} [signal]
 * @returns {Promise<{data: AnswerOf<"get", P>, notes: string[]}>}
 */
export async function get(path, values, signal) {
  return read(await send("GET", url(path, values), { signal }));
}

/**
 * @template {"post" | "patch" | "delete"} M
 * @template {PathOf<M>} P
 * @param {M} method @param {P} path @param {Values} values Those of the path and the query.
 * @param {Values} [body]
 * @returns {Promise<{data: AnswerOf<M, P>, notes: string[]}>}
 */
export async function change(method, path, values, body) {
  const options = { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
  return read(await send(method.toUpperCase(), url(path, values), options));
}

/** Posts to the schema registry's REST API. @param {string} path @param {Values} body */
export async function post(path, body) {
  const options = { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
  return (await read(await send("POST", new URL(`../${path}`, location.href).href, options))).data;
}

/**
 * The events of a tail, as many at a time as have arrived.
 * @param {Values} values @param {AbortSignal} signal
 */
export async function* tail(values, signal) {
  const answer = await send("GET", url("/topics/{topic}/tail", values), { signal });
  const reader = answer.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let piece = await reader?.read(); piece && !piece.done; piece = await reader?.read()) {
    const blocks = (rest + piece.value).split("\n\n");
    rest = blocks.pop() ?? "";
    yield blocks.map((block) => {
      const lines = block.split("\n");
      /** @param {string} name */
      const field = (name) => lines.find((it) => it.startsWith(name))?.slice(name.length);
      return { event: field("event: "), id: field("id: "), data: field("data: ") };
    });
  }
}

/** JSON in which an integer beyond 2^53 becomes a BigInt. @param {string} text */
export function parse(text) {
  /** @param {string} _ @param {unknown} value @param {{source?: string}} [context] */
  const exact = (_, value, context) =>
    typeof value === "number" &&
    !Number.isSafeInteger(value) &&
    /^-?\d+$/.test(context?.source ?? "")
      ? BigInt(context?.source ?? 0)
      : value;
  return JSON.parse(text, /\d{16}/.test(text) ? exact : undefined);
}

/** The absolute address of a request. @param {string} path @param {Values} values */
export function url(path, values) {
  const query = new URLSearchParams();
  let filled = path;
  for (const [name, value] of Object.entries(values)) {
    if (path.includes(`{${name}}`)) {
      filled = filled.replace(`{${name}}`, () => encodeURIComponent(String(value)));
    } else if (value !== undefined && value !== null && value !== "") {
      query.set(name, String(value));
    }
  }
  const address = new URL(`../api/v1${filled}`, location.href);
  address.search = query.toString();
  return address.href;
}

/** @param {Response} answer */
async function read(answer) {
  const notes = parse(answer.headers.get("highwater-notes") ?? "[]");
  return { data: parse(await answer.text()), notes };
}

/**
 * @param {string} method @param {string} address
 * @param {{headers?: Record<string, string>, body?: string, signal?: AbortSignal}} [options]
 */
async function send(method, address, options = {}) {
  const token = sessionStorage.getItem(TOKEN);
  const headers = { ...(token && { authorization: `Bearer ${token}` }), ...options.headers };
  const answer = await fetch(address, { ...options, method, headers }).catch(() => {
    throw new Failure(0, { message: "the broker does not respond", no_effect: method === "GET" });
  });
  if (answer.ok) return answer;
  if (answer.status === 401 && !options.headers?.authorization) {
    sessionStorage.removeItem(TOKEN);
    dispatchEvent(new Event("loggedout"));
  }
  throw new Failure(answer.status, await answer.json().catch(() => ({})));
}

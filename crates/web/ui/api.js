// Requests to the API.

const TOKEN = "highwater.token";
const QUERY_TIMEOUT_MS = 30_000;
/** A deletion may wait for a backup first. */
const CHANGE_TIMEOUT_MS = 120_000;
/** The broker sends a comment on an idle tail every 15 s. */
const TAIL_SILENCE_MS = 25_000;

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

/** Whether the broker was not reached, or took too long. @param {unknown} error */
export const isNoResponse = (error) => error instanceof Failure && error.status === 0;

/** Whether this tab has logged in. */
export const hasToken = () => sessionStorage.getItem(TOKEN) !== null;

/** The `authorization` header for a password. @param {string} user @param {string} password */
export function basic(user, password) {
  const bytes = new TextEncoder().encode(`${user}:${password}`);
  return `Basic ${btoa(String.fromCharCode(...bytes))}`;
}

/** Logs in, and keeps a token in place of the credential. @param {string} authorization */
export async function logIn(authorization) {
  const { data } = await request("POST", url("/session", {}), { headers: { authorization } });
  sessionStorage.setItem(TOKEN, data.token);
}

/** Keeps the token if the broker has not revoked it, so that the user can try again. */
export async function logOut() {
  await request("DELETE", url("/session", {}));
  sessionStorage.removeItem(TOKEN);
  location.reload();
}

/**
 * @template {PathOf<"get">} P
 * @param {P} path @param {Values} values @param {AbortSignal} [signal]
 * @returns {Promise<{data: AnswerOf<"get", P>, notes: string[]}>}
 */
export async function get(path, values, signal) {
  return request("GET", url(path, values), { signal });
}

/**
 * @template {"post" | "put" | "patch" | "delete"} M
 * @template {PathOf<M>} P
 * @param {M} method @param {P} path @param {Values} values Those of the path and the query.
 * @param {Values} [body] @param {string} [authorization] Replaces the session token.
 * @returns {Promise<{data: AnswerOf<M, P>, notes: string[]}>}
 */
export async function change(method, path, values, body, authorization) {
  const headers = authorization ? { authorization } : undefined;
  return request(method.toUpperCase(), url(path, values), { body, headers });
}

/**
 * A request to the schema registry's REST API.
 * @param {"GET" | "POST" | "PUT" | "DELETE"} method @param {string} path @param {Values} [body]
 */
export function registry(method, path, body) {
  return request(method, new URL(`../${path}`, location.href).href, { body });
}

/**
 * The events of a tail, as many at a time as have arrived. Fails if the broker falls silent.
 * @param {Values} values @param {AbortSignal} signal
 */
export async function* tail(values, signal) {
  const silence = new AbortController();
  /** @template T @param {Promise<T>} waiting */
  const unlessSilent = (waiting) => {
    const timer = setTimeout(() => silence.abort(), TAIL_SILENCE_MS);
    return waiting.catch(noResponse("GET")).finally(() => clearTimeout(timer));
  };
  const options = { signal: AbortSignal.any([signal, silence.signal]) };
  const answer = await unlessSilent(send("GET", url("/topics/{topic}/tail", values), options));
  const reader = answer.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const piece = await unlessSilent(reader.read());
    if (piece.done) return;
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

/** @typedef {{headers?: Record<string, string>, body?: Values, signal?: AbortSignal}} Options */

/** Turns a network error or a timeout into a `Failure`. @param {string} method */
const noResponse = (method) => (/** @type {unknown} */ error) => {
  if (error instanceof Failure) throw error;
  throw new Failure(0, { message: "the broker does not respond", no_effect: method === "GET" });
};

/**
 * Sends a request and reads its JSON, within a time limit.
 * @param {string} method @param {string} address @param {Options} [options]
 */
async function request(method, address, options = {}) {
  const timeout = AbortSignal.timeout(method === "GET" ? QUERY_TIMEOUT_MS : CHANGE_TIMEOUT_MS);
  const signal = options.signal ? AbortSignal.any([options.signal, timeout]) : timeout;
  const answer = await send(method, address, { ...options, signal }).catch(noResponse(method));
  const text = await answer.text().catch(noResponse(method));
  /** @type {string[]} */
  const notes = parse(answer.headers.get("highwater-notes") ?? "[]");
  return { data: parse(text || "null"), notes };
}

/** @param {string} method @param {string} address @param {Options} options */
async function send(method, address, { body, signal, ...options }) {
  const token = sessionStorage.getItem(TOKEN);
  const headers = {
    ...(token && { authorization: `Bearer ${token}` }),
    ...(body && { "content-type": "application/json" }),
    ...options.headers,
  };
  const answer = await fetch(address, { method, headers, signal, body: JSON.stringify(body) });
  if (answer.ok) return answer;
  if (answer.status === 401 && !options.headers?.authorization) {
    sessionStorage.removeItem(TOKEN);
    dispatchEvent(new Event("loggedout"));
  }
  throw new Failure(answer.status, await answer.json().catch(() => ({})));
}

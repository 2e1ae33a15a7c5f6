// Requests to the admin API. The type check compares each of them with the API's description.

import { repeat } from "./live.js";

/** @import { Answer, Input, Item, Route } from "../types.js" */

/** How long a node may take to begin its answer to a reading. */
const PATIENCE_MILLISECONDS = 15_000;

/** The same for one that may read the whole fleet. */
const SCANS = /^GET \/devices(\/count)?$/;
const SCAN_PATIENCE_MILLISECONDS = 60_000;

/** The pause before a stream that has ended is opened again. */
const REOPEN_MILLISECONDS = 1500;

/** A request that has failed, with the reason in words. */
export class Problem extends Error {
  /**
   * @param {number} status Of HTTP; 0 when there was no answer.
   * @param {string} detail
   */
  constructor(status, detail) {
    super(detail);
    this.status = status;
  }

  /** Whether the same request may succeed later. */
  get isPassing() {
    return [0, 429, 503].includes(this.status);
  }
}

/** What the shell wants to know of all requests, and what it adds to them. */
export const connection = {
  /** @type {Record<string, string>} */
  headers: {},
  /** Called with whether the node has answered. @type {(hasAnswered: boolean) => void} */
  onoutcome: () => {},
  /** Called when the node does not know the session. @type {() => void} */
  onexpired: () => {},
};

/**
 * Makes a request, and returns its answer.
 * @template {Route} R
 * @param {R} route The method and the path, as the description has them.
 * @param {Input<R>} [input]
 * @returns {Promise<Answer<R>>}
 * @throws {Problem}
 */
export async function call(route, input) {
  const response = await send(route, input);
  const text = await response.text().catch(lost(input?.signal));
  return JSON.parse(text || "null");
}

/**
 * Has the browser save the answer of a request that no link can make.
 * @param {Route} route
 * @param {string} name Of the file.
 * @param {AbortSignal} signal
 */
export async function download(route, name, signal) {
  const href = URL.createObjectURL(await (await send(route, { signal })).blob().catch(lost(signal)));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/**
 * The server-sent events of a request, until the server ends them.
 * @template {Route} R
 * @param {R} route
 * @param {Input<R>} input
 * @param {() => void} [opened] Called when the server has accepted the request.
 * @returns {AsyncGenerator<Item<R>>}
 * @throws {Problem} Also when the stream breaks.
 */
export async function* events(route, input, opened) {
  const { body } = await send(route, input);
  const reader = /** @type {NonNullable<typeof body>} */ (body).pipeThrough(new TextDecoderStream()).getReader();
  opened?.();
  for (let rest = ""; ;) {
    const { value, done } = await reader.read().catch(lost(input.signal));
    if (done) throw new Problem(0, "the node has ended the connection");
    const blocks = (rest + value).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks) {
      const [, name, data] = /^(?:event: (\w+)\n)?data: (.*)$/s.exec(block) ?? [];
      if (name === "end") return;
      if (name === "problem") throw new Problem(JSON.parse(data).status, JSON.parse(data).detail);
      if (data) yield JSON.parse(data);
    }
  }
}

/**
 * Keeps a stream open while the page is seen, and opens it again when it breaks.
 * @template {Route} R
 * @param {AbortSignal} lifetime
 * @param {R} route
 * @param {Input<R>} input
 * @param {(item: Item<R>) => void} onitem
 * @param {(problem?: Problem) => void} onstate Called when it has opened, and with each failure.
 */
export function follow(lifetime, route, input, onitem, onstate) {
  const refused = new AbortController();
  repeat(AbortSignal.any([lifetime, refused.signal]), REOPEN_MILLISECONDS, async (signal) => {
    try {
      for await (const item of events(route, { ...input, signal }, onstate)) onitem(item);
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      onstate(error);
      if (!error.isPassing) refused.abort();
    }
  });
}

/**
 * `undefined` in place of an answer that does not exist, for `catch`.
 * @param {unknown} error
 */
export function unlessMissing(error) {
  if (error instanceof Problem && error.status === 404) return undefined;
  throw error;
}

/**
 * The address of a request, relative to the page. Parameters fill the path first; the others are its query.
 * @param {string} route
 * @param {object} [params]
 */
export function address(route, params = {}) {
  const query = new URLSearchParams();
  let path = route.split(" ")[1];
  for (const [name, value] of Object.entries(params)) {
    if (path.includes(`{${name}}`)) path = path.replace(`{${name}}`, encodeURIComponent(value));
    else for (const each of [value].flat()) if (each != null && each !== "") query.append(name, each);
  }
  return `api/v1${path}${query.size ? `?${query}` : ""}`;
}

/**
 * @param {string} route
 * @param {{ params?: object, body?: unknown, signal?: AbortSignal }} [input]
 */
async function send(route, { params, body, signal } = {}) {
  const [method] = route.split(" ");
  const [type, content] =
    body instanceof Blob
      ? ["text/csv", body]
      : typeof body === "string"
        ? ["application/toml", body]
        : ["application/json", JSON.stringify(body)];
  const headers = { ...connection.headers, ...(body !== undefined && { "content-type": type }) };
  const late = new AbortController();
  const patience = SCANS.test(route) ? SCAN_PATIENCE_MILLISECONDS : PATIENCE_MILLISECONDS;
  const timer = method === "GET" ? setTimeout(() => late.abort(), patience) : 0;
  const signals = AbortSignal.any(signal ? [signal, late.signal] : [late.signal]);
  const response = await fetch(address(route, params), {
    method,
    headers,
    body: content,
    signal: signals,
    cache: "no-store",
  })
    .catch(lost(signal))
    .finally(() => clearTimeout(timer));
  const isProblem = response.headers.get("content-type")?.startsWith("application/problem+json");
  // Only a proxy answers so, for a node that it cannot reach.
  if (response.status >= 502 && !isProblem) lost(signal)(undefined);
  connection.onoutcome(true);
  if (response.ok) return response;
  const text = await response.text().catch(lost(signal));
  if (response.status === 401) connection.onexpired();
  throw new Problem(response.status, isProblem ? JSON.parse(text).detail : text.slice(0, 300) || response.statusText);
}

/**
 * What turns an error of the network into a problem. A request that was aborted keeps its error.
 * @param {AbortSignal} [signal]
 * @returns {(error: unknown) => never}
 */
function lost(signal) {
  return (error) => {
    if (signal?.aborted) throw error;
    connection.onoutcome(false);
    throw new Problem(0, "the node does not answer");
  };
}

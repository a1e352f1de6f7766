// SPDX-License-Identifier: Apache-2.0
// Calls the HTTP API of the node that served the console.

/** The result of GET /session. `user` is null if the node needs no login. */
export const session = { user: null };

/** Return whether the user may perform `operation` on the cluster. */
export const may = (operation) => !session.user || session.cluster_operations.includes(operation);

/** Return a successful response, or throw the API's error. Empty parameters are left out. */
async function request(route, parameters, options, base = "api/v1/") {
  const given = Object.entries(parameters).filter(([, value]) => value != null && value !== "");
  const query = given.length > 0 ? `?${new URLSearchParams(given)}` : "";
  const response = await fetch(`${base}${route}${query}`, options).catch((error) => {
    throw error instanceof TypeError ? new Error(`Cannot reach ${location.host}.`) : error;
  });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  const { status } = response;
  if (status === 401) dispatchEvent(new Event("unauthenticated"));
  const message = (body.error ?? body).message ?? `HTTP status ${status}`;
  throw Object.assign(new Error(message), { status });
}

/** Return the response's JSON, or its text if it has another type. */
export async function get(route, parameters = {}, signal = null) {
  const response = await request(route, parameters, { signal });
  return response.headers.get("Content-Type").includes("json") ? response.json() : response.text();
}

/** Like get, for the REST API of the schema registry. */
export const registry = async (route, parameters = {}, signal = null) =>
  (await request(route, parameters, { signal }, "")).json();

export async function send(method, route, body = {}, otherHeaders = {}) {
  const headers = { "Content-Type": "application/json", ...otherHeaders };
  return (await request(route, {}, { method, headers, body: JSON.stringify(body) })).json();
}

/** Run an SQL statement. An integer that a Number would round becomes a BigInt. */
export async function query(statement, parameters, signal) {
  const response = await request("sql", {}, { method: "POST", signal,
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ statement, parameters }) });
  return JSON.parse(await response.text(), (key, value, { source } = {}) =>
    (!Number.isSafeInteger(value) && /^-?\d+$/.test(source) ? BigInt(source) : value));
}

/** Get a page of one node. Return null if the user may not, or the node is slow to respond. */
export const tryNode = async (node, route, parameters) => (!may("describe") ? null
  : get(`nodes/${node}/${route}`, parameters, AbortSignal.timeout(5000)).catch(() => null));

/**
 * Yield the data of server-sent events, in lists, until the connection ends. EventSource would
 * hide the API's error message, and would skip records unnoticed when it reconnects.
 */
export async function* events(route, parameters, signal) {
  const { body } = await request(route, parameters, { signal });
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let pending = "";
  for (let chunk; (chunk = (await reader.read().catch(() => ({}))).value);) {
    const lines = (pending + chunk).split("\n");
    pending = lines.pop();
    yield lines.filter((line) => line.startsWith("data:")).map((line) => JSON.parse(line.slice(5)));
  }
  signal.throwIfAborted();
}

// The page's calls to its server.

/** @typedef {import("./store.js").Event} Event */

const query = new URLSearchParams(location.search);
export const tenant = query.get("tenant") ?? "";
export const user = query.get("user")?.trim() ?? "";

const pause = () => new Promise((resolve) => setTimeout(resolve, 1000));

/** @param {string} action @param {object} body @param {AbortSignal} [signal] */
const post = (action, body, signal) =>
  fetch(`api/${encodeURIComponent(tenant)}/${action}`, { method: "POST", body: JSON.stringify({ user, ...body }), signal });

/**
 * Calls the server, again and again while it or the cluster is away.
 * @template T @param {string} action @param {object} body @returns {Promise<T>}
 */
export async function call(action, body) {
  for (;;) {
    const response = await post(action, body).catch(() => null);
    if (response?.ok) return response.json();
    if (response && response.status !== 503) throw new Error(await response.text());
    await pause();
  }
}

/** Makes a call that is useless if it comes late. @param {string} action @param {object} body */
export const callOnce = (action, body) => post(action, body).catch(() => null);

/**
 * Passes the server's events to receive until the signal aborts. When the connection breaks, it passes null, and connects
 * again with a new request.
 * @param {() => object} request @param {AbortSignal} signal @param {(event: Event | null) => void} receive
 */
export async function follow(request, signal, receive) {
  while (!signal.aborted) {
    const response = await post("events", request(), signal).catch(() => null);
    const reader = response?.ok ? response.body?.pipeThrough(new TextDecoderStream()).getReader() : null;
    for (let rest = ""; reader; ) {
      const chunk = await reader.read().catch(() => null);
      if (!chunk || chunk.done) break;
      const lines = chunk.value.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? "";
      for (const line of lines) if (!signal.aborted) receive(JSON.parse(line));
    }
    if (!signal.aborted) receive(null);
    await pause();
  }
}

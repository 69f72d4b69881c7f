// Polling, for pages whose data the event stream does not carry.

import { call } from "./api.js";

/**
 * @template T
 * @typedef {{value: T | null, failure: any, reload: () => Promise<void>, close: () => void}} Poll
 */

/**
 * poll fetches a path again and again while the tab is visible, and calls draw after each answer or sort. After an
 * error it keeps the last value, unless the hub has refused the request.
 * @template T
 * @param {() => string} path
 * @param {() => void} draw
 * @param {number} [milliseconds]
 * @param {(path: string, options: any) => Promise<any>} [send]
 * @returns {Poll<T>}
 */
export function poll(path, draw, milliseconds = 2000, send = call) {
  let request = new AbortController();
  let timer = 0;
  let closed = false;
  /** @type {Poll<T>} */
  const state = { value: null, failure: null, reload, close };

  async function reload() {
    if (closed) return;
    clearTimeout(timer);
    request.abort();
    const { signal } = (request = new AbortController());
    const began = performance.now();
    try {
      const value = await send(path(), { signal });
      if (!signal.aborted) Object.assign(state, { value, failure: null });
    } catch (/** @type {any} */ err) {
      if (!signal.aborted) Object.assign(state, { value: err.status >= 400 && err.status < 500 ? null : state.value, failure: err });
    }
    if (signal.aborted) return;
    draw();
    // A large answer or a slow uplink lengthens the pause.
    timer = setTimeout(whenVisible, Math.min(Math.max(milliseconds, 10 * (performance.now() - began)), 30000));
  }

  function whenVisible() { if (!document.hidden) reload(); }

  function close() {
    closed = true;
    request.abort();
    clearTimeout(timer);
    document.removeEventListener("visibilitychange", whenVisible);
    document.removeEventListener("atoll:sort", draw);
  }

  document.addEventListener("visibilitychange", whenVisible);
  document.addEventListener("atoll:sort", draw);
  reload();
  return state;
}

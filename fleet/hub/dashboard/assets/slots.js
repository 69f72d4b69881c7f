// A browser has six HTTP/1.1 connections to the hub for all its tabs. Requests to sites can hold one for long, so the
// tabs share four of them through Web Locks, which the browser releases when a tab ends. Two stay free for the hub.

import { call } from "./api.js";

const streams = ["atoll-stream-1", "atoll-stream-2"];
const requests = ["atoll-request-1", "atoll-request-2"];
const timeoutSeconds = 30;
let turn = 0;

/** @param {() => Promise<void>} stream @returns {Promise<boolean>} false at once if other tabs have every stream */
export async function streamIfFree(stream) {
  for (const name of streams) {
    if (await navigator.locks.request(name, { ifAvailable: true }, (lock) => lock && stream().then(() => true))) return true;
  }
  return false;
}

/**
 * Sends a request to a site when a connection is free.
 * @template T @param {AbortSignal} signal @param {(signal: AbortSignal) => Promise<T>} send
 */
export function inTurn(signal, send) {
  return navigator.locks.request(requests[turn++ % requests.length], { signal }, () => {
    const timeout = AbortSignal.timeout(timeoutSeconds * 1000);
    return send(AbortSignal.any([signal, timeout])).catch((err) => {
      throw timeout.aborted ? new Error(`The site did not respond within ${timeoutSeconds} seconds.`) : err;
    });
  });
}

/** callInTurn is call for a path that makes the hub ask a site. @param {string} path @param {any} options */
export const callInTurn = (path, options) => inTurn(options.signal, (signal) => call(path, { ...options, signal }));

// Which buttons of a rollout the hub would refuse for this user.

import { call } from "./api.js";

// Grants and the labels of sites change without a change of the rollout.
const freshMilliseconds = 30000;

/** @typedef {{name: string, state: string, wave: number, steps?: string[], by?: string}} Rollout */

/**
 * @param {() => void} redraw called when the hub has answered
 */
export function rolloutRefusals(redraw) {
  const closed = new AbortController();
  let asked = "";
  let askedAt = 0;
  /** @type {Record<string, string> | null} */
  let reasons = null;

  /** @param {Rollout} r */
  async function follow(r) {
    const key = [r.name, r.state, r.wave, r.steps, r.by].join();
    if (key === asked && Date.now() - askedAt < freshMilliseconds) return;
    asked = key;
    askedAt = Date.now();
    // Without an answer the buttons work, because nobody should be kept from an undo. The hub still checks each request.
    const answer = await call(`/ui/api/rollouts/${encodeURIComponent(r.name)}/refusals`, /** @type {any} */ ({ signal: closed.signal })).catch(() => ({}));
    if (key !== asked || closed.signal.aborted) return;
    reasons = answer;
    redraw();
  }

  /** @param {string} step @returns {string} why the step's button is disabled, or "" */
  const of = (step) => (reasons?.[step] ? `Not allowed: ${reasons[step]}` : "");

  return { follow, of, known: () => reasons !== null, close: () => closed.abort() };
}

// Runs: the list, and one run with its failures and its buttons.

import { call } from "./api.js";
import { askReason } from "./dialog.js";
import { h, morph } from "./dom.js";
import { ago, plural, when } from "./format.js";
import { causes, chosenOrder, facts, head, pageSize, pending, pressed, sites, stateMark, table, tally } from "./outcomes.js";
import { drawn, empty, errorBox } from "./parts.js";
import { poll } from "./poll.js";

/**
 * @typedef {{site: string, state: string, message?: string, exitCode?: number, lastLine?: string}} Result
 * @typedef {{name: string, phase: string, user: string, reason?: string, selector?: string, namespace: string, images: string[],
 *   atOnce: number, maxFailures: number, created: string, expires?: string, finished?: string, counts: Record<string, number>,
 *   results?: Result[], maySteer?: boolean, steered?: {action: string, user: string, reason?: string, at: string}}} Run
 */

/** @type {import("./outcomes.js").States} */
const phases = {
  Halted: ["failing", "halted"], Held: ["away", "on hold"], Running: ["changing", "running"], Cancelled: ["revoked", "cancelled"],
  Expired: ["revoked", "expired"], Incomplete: ["short", "done, not successful everywhere"], Done: ["healthy", "done"],
};
/** @type {import("./outcomes.js").States} */
const states = {
  Failed: ["failing", "failed"], Lost: ["failing", "result lost"], Unknown: ["away", "unknown"], Cancelled: ["revoked", "cancelled"],
  Skipped: ["revoked", "skipped"], NotStarted: ["new", "not started"], Waiting: ["away", "waiting"], Running: ["changing", "running"],
  Preparing: ["changing", "preparing"], Queued: ["new", "queued"], Succeeded: ["healthy", "succeeded"],
};
const actions = {
  hold: { id: "hold", button: "Hold", icon: "pause", explain: "No further site starts. Pods that are running are left to end." },
  resume: { id: "resume", button: "Resume", icon: "play", explain: "The remaining sites start. Failed sites are not tried again." },
  cancel: { id: "cancel", button: "Cancel run", danger: true, explain: "No further site starts, and running pods are deleted. This cannot be undone." },
};
/** @type {Record<string, import("./outcomes.js").Action[]>} */
const actionsByPhase = { Running: [actions.hold, actions.cancel], Held: [actions.resume, actions.cancel], Halted: [actions.resume, actions.cancel] };

/** @param {Run} r */
const phaseMark = (r) => stateMark(phases, r.phase === "Done" && Object.keys(r.counts).some((state) => state !== "Succeeded") ? "Incomplete" : r.phase);
/** @param {Run} r */
const failures = (r) => (r.counts.Failed ?? 0) + (r.counts.Lost ?? 0);
/** @param {string} name */
const apiPath = (name) => `/v1/runs/${encodeURIComponent(name)}`;

/** @param {HTMLElement} root */
export function runs(root) {
  document.title = "Runs · atoll";
  let shown = pageSize;
  /** @type {import("./poll.js").Poll<{items: Run[]}>} */
  const list = poll(() => "/v1/runs", draw, 5000);

  function draw() {
    const title = h("h1", { class: "title" }, "Runs");
    if (!list.value) { morph(root, title, pending(list.failure)); return; }
    const all = chosenOrder(list.value.items.toReversed().sort((a, b) => Number(b.phase === "Halted") - Number(a.phase === "Halted")), {
      Run: (r) => r.name, State: (r) => r.phase, Sites: (r) => Object.values(r.counts).reduce((a, b) => a + b, 0), "Started by": (r) => r.user, Created: (r) => Date.parse(r.created),
    });
    morph(root, title, list.failure ? errorBox(list.failure) : null, all.length
      ? h("section", { class: "panel" }, table(["Run", "State", "Sites", "Started by", "Created"], all.slice(0, shown).map((r) => ({
        key: r.name, cells: [h("a", { href: `/ui/runs/${encodeURIComponent(r.name)}` }, r.name), phaseMark(r), tally(states, r.counts), r.user, ago(r.created)],
      })), true), all.length > shown ? h("p", { class: "inside" }, h("button", { type: "button", class: "button", data: { act: "more" } }, "Show older runs")) : null)
      : empty("No runs", "A run executes a Job once at each of some sites. The hub keeps it for 7 days.", "atoll fleet run -f job.yaml --sites region=south"));
    drawn();
  }

  root.onclick = (e) => { if (pressed(e).act === "more") { shown += pageSize; draw(); } };
  draw();
  return { close: () => { list.close(); root.onclick = null; } };
}

/** @param {HTMLElement} root @param {unknown} _app @param {{name: string}} params */
export function run(root, _app, { name }) {
  document.title = `${name} · atoll`;
  let shown = pageSize;
  /** @type {import("./poll.js").Poll<Run>} */
  const one = poll(() => apiPath(name), draw);

  function draw() {
    const r = one.value;
    if (!r) { morph(root, pending(one.failure, "No such run")); return; }
    const outcomes = (r.results ?? []).map((x) => ({ site: x.site, state: x.state, cause: causeOf(x) }));
    morph(root, one.failure ? errorBox(one.failure) : null,
      head({ list: "Runs", href: "/ui/runs", name, actions: actionsByPhase[r.phase], allowed: r.maySteer, line: [phaseMark(r), h("span", { class: "quiet" }, `created ${ago(r.created)} by ${r.user}`)] }),
      r.phase === "Halted" ? h("p", { class: "message" }, `The run has reached its limit of ${plural(r.maxFailures, "failure")}. No further site starts.`) : null,
      h("div", { class: "board", data: { key: "board" } },
        h("div", { class: "stack" }, causes("Failures", outcomes.filter((o) => o.state === "Failed" || o.state === "Lost")), sites(states, outcomes, shown)),
        h("div", { class: "side" }, facts([
          ["Last action", r.steered && `${r.steered.action} by ${r.steered.user}, ${when(r.steered.at, null)}${r.steered.reason ? `: ${r.steered.reason}` : ""}`],
          ["Reason", r.reason], ["Selection", r.selector], ["Images", r.images.join(", ")], ["Namespace", r.namespace], ["At once", plural(r.atOnce, "site")],
          ["Halts at", r.maxFailures ? plural(r.maxFailures, "failure") : "no limit"], r.finished ? ["Ended", when(r.finished, null)] : ["Expires", when(r.expires, null)],
          ["Full output", h("code", null, `atoll fleet run logs ${name}`)],
        ]))));
    drawn();
  }

  root.onclick = (e) => {
    const { step, act } = pressed(e);
    if (act === "more") { shown += pageSize; draw(); }
    if (step && one.value) steer(one.value, actions[/** @type {keyof typeof actions} */ (step)], one.reload);
  };
  draw();
  return { close: () => { one.close(); root.onclick = null; } };
}

/** @param {Result} x */
const causeOf = (x) => [x.message || (x.exitCode ? `exit code ${x.exitCode}` : ""), x.lastLine && `last line: ${x.lastLine}`].filter(Boolean).join("; ");

/** @param {Run} r @param {import("./outcomes.js").Action & {explain: string}} action @param {() => void} done */
function steer(r, action, done) {
  const least = Math.max(failures(r), r.maxFailures) + 1;
  const limit = action.id === "resume" && r.phase === "Halted"
    ? /** @type {HTMLInputElement} */ (h("input", { class: "field", id: "limit", type: "number", min: 0, value: least - 1 + r.maxFailures })) : null;
  askReason({
    ...action, title: `${action.button.split(" ")[0]} this run`, subject: r.name, done,
    fields: limit ? h("div", null, h("label", { class: "label", for: "limit" }, "New failure limit, with the failures so far; 0 is no limit"), limit) : null,
    check: () => (limit && !(/^\d+$/.test(limit.value) && (Number(limit.value) === 0 || Number(limit.value) >= least)) ? { field: limit, message: `Enter a limit of at least ${least}, or 0.` } : null),
    send: (/** @type {string} */ reason) => call(`${apiPath(r.name)}/${action.id}`, /** @type {any} */ ({ method: "POST", body: { reason, maxFailures: limit ? Number(limit.value) : r.maxFailures } })),
  });
}

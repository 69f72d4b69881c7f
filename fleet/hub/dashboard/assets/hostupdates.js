// Host updates: the list, and one update with its failures and its buttons.

import { call } from "./api.js";
import { askReason } from "./dialog.js";
import { h, morph } from "./dom.js";
import { ago, human, when } from "./format.js";
import { causes, facts, head, pageSize, pending, pressed, sites, stateMark, table, tally } from "./outcomes.js";
import { drawn, empty, errorBox } from "./parts.js";
import { poll } from "./poll.js";

/**
 * @typedef {{name: string, state: string, created: string, wave: number, waves: number, counts: Record<string, number>, selector?: string,
 *   reason?: string, message?: string, maySteer?: boolean, sites?: {name: string, state: string, message?: string}[]}} Update
 */

/** @type {import("./outcomes.js").States} */
const phases = {
  Halted: ["failing", "halted"], Held: ["away", "on hold"], AwaitingApproval: ["away", "waits for approval"], Waiting: ["new", "waiting"],
  Running: ["changing", "running"], Baking: ["changing", "baking"], Incomplete: ["short", "done, not all sites updated"], Done: ["healthy", "done"],
};
/** @type {import("./outcomes.js").States} */
const states = {
  Failed: ["failing", "failed"], Updating: ["changing", "updating"], Skipped: ["revoked", "skipped"], Postponed: ["away", "postponed"],
  Paused: ["away", "paused"], Waiting: ["new", "waiting"], Updated: ["healthy", "updated"],
};
const actions = {
  hold: { id: "hold", button: "Hold", icon: "pause", explain: "Every site stops after its current command or reboot." },
  resume: { id: "resume", button: "Resume", icon: "play", explain: "The update continues. Failed sites are not tried again." },
  promote: { id: "promote", button: "Promote", icon: "next", explain: "The current wave passes, and the next one begins at once." },
  cancel: { id: "cancel", button: "Cancel update", danger: true, explain: "Commands and reboots that have begun are finished. The update and its results are deleted." },
};

/** @param {Update} u @param {string[]} which */
const hasSites = (u, which) => which.some((state) => u.counts[state] > 0);
const unfinished = ["Updating", "Postponed", "Paused", "Waiting"];
/** @param {Update} u */
const phaseMark = (u) => stateMark(phases, u.state === "Done" && hasSites(u, [...unfinished, "Failed", "Skipped"]) ? "Incomplete" : u.state);
/** @param {Update} u */
const wave = (u) => (u.waves > 1 ? `${Math.min(u.wave + 1, u.waves)} of ${u.waves}` : "");

/** @param {Update} u */
function actionsOf(u) {
  if (u.state === "Held" || u.state === "Halted") return [actions.resume, actions.cancel];
  if (u.state !== "Done") return [actions.hold, actions.promote, actions.cancel];
  return hasSites(u, unfinished) ? [actions.hold, actions.cancel] : []; // offline sites follow after the last wave
}

/** @param {HTMLElement} root */
export function hostUpdates(root) {
  document.title = "Host updates · atoll";
  /** @type {import("./poll.js").Poll<{items: Update[]}>} */
  const list = poll(() => "/v1/host-updates", draw, 5000);

  function draw() {
    const title = h("h1", { class: "title" }, "Host updates");
    if (!list.value) { morph(root, title, pending(list.failure)); return; }
    const all = list.value.items.toReversed().sort((a, b) => Number(b.state === "Halted") - Number(a.state === "Halted"));
    morph(root, title, list.failure ? errorBox(list.failure) : null, all.length
      ? h("section", { class: "panel" }, table(["Update", "State", "Wave", "Sites", "Reason", "Created"], all.map((u) => ({
        key: u.name, cells: [h("a", { href: `/ui/host-updates/${encodeURIComponent(u.name)}` }, u.name), phaseMark(u), wave(u), tally(states, u.counts), u.reason, ago(u.created)],
      }))))
      : empty("No host updates", "A host update patches the operating system of the nodes, and reboots them one at a time.", "atoll fleet host update --help"));
    drawn();
  }

  draw();
  return { close: list.close };
}

/** @param {HTMLElement} root @param {{go: (path: string) => void}} app @param {{name: string}} params */
export function hostUpdate(root, app, { name }) {
  document.title = `${name} · atoll`;
  const path = `/v1/host-updates/${encodeURIComponent(name)}`;
  let shown = pageSize;
  /** @type {import("./poll.js").Poll<Update>} */
  const one = poll(() => path, draw);

  function draw() {
    const u = one.value;
    if (!u) { morph(root, pending(one.failure, "No such host update")); return; }
    const outcomes = (u.sites ?? []).map((s) => ({ site: s.name, state: s.state, cause: s.message ?? "" }));
    morph(root, one.failure ? errorBox(one.failure) : null,
      head({ list: "Host updates", href: "/ui/host-updates", name, actions: actionsOf(u), allowed: u.maySteer, line: [phaseMark(u), h("span", { class: "quiet" }, `created ${ago(u.created)}`)] }),
      u.message ? h("p", { class: "message" }, human(u.message)) : null,
      h("div", { class: "board", data: { key: "board" } },
        h("div", { class: "stack" }, causes("Failures", outcomes.filter((o) => o.state === "Failed")), sites(states, outcomes, shown)),
        h("div", { class: "side" }, facts([["Last reason", u.reason], ["Selection", u.selector], ["Wave", wave(u)], ["Created", when(u.created, null)]]))));
    drawn();
  }

  root.onclick = (e) => {
    const { step, act } = pressed(e);
    const u = one.value;
    if (act === "more") { shown += pageSize; draw(); }
    if (!step || !u) return;
    const action = actions[/** @type {keyof typeof actions} */ (step)];
    askReason({
      ...action, title: `${action.button.split(" ")[0]} this host update`, subject: name,
      send: (/** @type {string} */ reason) => call(path, /** @type {any} */ ({ method: "POST", body: { action: step, reason, wave: u.wave } })),
      done: step === "cancel" ? () => app.go("/ui/host-updates") : one.reload,
    });
  };
  draw();
  return { close: () => { one.close(); root.onclick = null; } };
}

// Questions before something is done, and short words after it.

import { h } from "./dom.js";
import { call } from "./api.js";
import { errorBox, icon } from "./parts.js";

export const words = {
  hold: { title: "Hold this rollout", button: "Hold", icon: "pause", explain: "No further site activates the release. Sites that have activated it continue, and assess its health themselves." },
  resume: { title: "Resume this rollout", button: "Resume", icon: "play", explain: (r) => (r.undo || r.state === "Undone" ? "Sites get the release again, from the wave in which it was undone." : r.state === "Halted" ? "The rollout continues where it halted. Only new failures can halt it again." : "The rollout continues where it was held.") },
  promote: { title: "Let this wave pass", button: "Promote", icon: "next", explain: (r) => (r.wave + 1 < r.waves.length ? `Wave ${r.wave + 2} of ${r.waves.length} begins at once, whatever wave ${r.wave + 1} still waits for.` : "This is the last wave: it passes once its sites have settled. Until then the rollout can still halt.") },
  retry: { title: "Retry this release", button: "Retry", icon: "play", explain: (r) => `Sites that have rolled the release back try it once more, wave by wave and in their windows.${r.state === "Halted" ? " The rollout stays halted for all other sites." : ""}` },
  undo: { title: "Undo this rollout", button: "Undo", icon: "back", danger: true, explain: (r) => `All sites take ${r.owns?.join(", ") ?? "this rollout's apps"} back to an earlier release, at once and without waves.` },
};

// ask steers a rollout. The order is for the rollout as it is now, however long the dialog stays open.
export function ask(step, rollout, { releases, rollouts }, done) {
  const w = words[step];
  const earlier = releases.filter((r) => r.name < rollout.release);
  const to = step === "undo" ? target(earlier, rollout.previous, (release) => mark(release, rollout, rollouts)) : null;
  askReason({
    ...w, subject: rollout.name, explain: typeof w.explain === "function" ? w.explain(rollout) : w.explain, disabled: step === "undo" && !earlier.length, done,
    fields: to && [h("div", null, h("label", { class: "label", for: "to" }, "Go back to"), earlier.length ? to : h("p", null, "There is no earlier release.")),
      rollout.undoNote ? h("p", { class: "quiet" }, `Default ${rollout.previous}: ${rollout.undoNote}.`) : null],
    check: () => (to && !to.value ? { field: to, message: "Choose the release to go back to." } : null),
    send: (reason) => call(`/ui/api/rollouts/${encodeURIComponent(rollout.name)}`, { method: "POST", body: { step, reason, wave: rollout.wave, generation: rollout.generation, to: to?.value } }),
  });
}

/**
 * askReason shows what will happen and asks for a reason. It sends the request itself, so that a refusal appears in the dialog.
 * @param {{title: string, subject: string, explain: string, button: string, icon?: string, danger?: boolean, disabled?: boolean, fields?: unknown,
 *   check?: () => {field: HTMLElement, message: string} | null, send: (reason: string) => Promise<unknown>, done?: () => void}} action
 */
export function askReason(action) {
  const reason = h("textarea", { class: "field", name: "reason", id: "reason", required: true, minlength: 3, maxlength: 500, placeholder: "Recorded in the audit log" });
  const problem = h("div", null);
  const send = h("button", { class: `button main${action.danger ? " danger" : ""}`, type: "submit", disabled: action.disabled }, action.icon ? icon(action.icon) : null, action.button);
  const dialog = h("dialog", { "aria-labelledby": "dialog-title" },
    h("form", { method: "dialog", novalidate: true, on: {
      submit: async (e) => {
        e.preventDefault();
        if (reason.value.trim().length < 3) { reason.setAttribute("aria-invalid", "true"); problem.replaceChildren(errorBox({ message: "Say why, in a few words." })); reason.focus(); return; }
        const wrong = action.check?.();
        if (wrong) { problem.replaceChildren(errorBox(wrong)); wrong.field.focus(); return; }
        send.disabled = true;
        try {
          await action.send(reason.value.trim());
          dialog.close();
          toast(`${action.button}: accepted by the hub.`);
          action.done?.();
        } catch (err) {
          problem.replaceChildren(errorBox(err));
          send.disabled = false;
        }
      },
    } },
    h("h2", { id: "dialog-title" }, `${action.title}?`),
    h("p", { class: "quiet" }, h("b", { class: "mono" }, action.subject), ` · ${action.explain}`),
    action.fields,
    h("div", null, h("label", { class: "label", for: "reason" }, "Reason"), reason),
    problem,
    h("div", { class: "actions" }, h("button", { class: "button", type: "button", on: { click: () => dialog.close() } }, "Back"), send)));
  reason.addEventListener("input", () => { problem.replaceChildren(); reason.removeAttribute("aria-invalid"); });
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  reason.focus();
}

// target chooses the release to go back to: the one that was approved before. Where none was, a person has to choose, for the newest may be what has
// just been halted.
function target(earlier, previous, markOf) {
  const known = earlier.some((r) => r.name === previous);
  return h("select", { class: "field", id: "to", name: "to" },
    !previous ? h("option", { value: "", selected: true, disabled: true }, "No release was approved before: choose one") : known ? null : h("option", { value: previous, selected: true }, `${previous} · approved before`),
    earlier.map((r) => h("option", { value: r.name, selected: r.name === previous }, `${r.name} · ${r.name === previous ? "approved before · " : markOf(r.name)}${r.title}`.slice(0, 80))));
}

// mark says how a release's change of the same apps has ended, if badly. The hub refuses an undo to such a release.
function mark(release, undone, rollouts) {
  const same = rollouts.filter((r) => r.release === release && r.apps?.some((app) => undone.apps?.includes(app)));
  const word = same.map((r) => (r.undo ? "undone" : r.failed ? "failed" : r.haltedByHub && r.hold ? "halted" : r.hold ? "held" : "")).find(Boolean);
  return word ? `${word} · ` : "";
}

export function keys() {
  const rows = [["/", "filter"], ["g f", "fleet"], ["g l", "alerts"], ["g r", "rollouts"], ["g a", "apps"], ["g u", "audit trail"], ["← ↑ → ↓", "from site to site in the grid"], ["Enter", "open a site"], ["Esc", "leave, or empty the filter"], ["w", "wall view: no controls, large"], ["t", "light or dark"], ["?", "this list"]];
  const dialog = h("dialog", { "aria-labelledby": "keys-title" }, h("form", { method: "dialog" }, h("h2", { id: "keys-title" }, "Keys"),
    h("dl", { class: "keys" }, rows.map(([k, what]) => [h("dt", null, k.split(" ").map((x) => h("kbd", null, x))), h("dd", null, what)])), h("div", { class: "actions" }, h("button", { class: "button main", autofocus: true }, "Close"))));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

export function toast(text) {
  document.querySelector(".toast")?.remove();
  const el = h("div", { class: "toast", role: "status" }, text);
  document.body.append(el);
  setTimeout(() => el.remove(), 4000);
}

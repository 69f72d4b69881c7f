// A dialog that confirms an action without asking for a reason.

import { toast } from "./dialog.js";
import { h } from "./dom.js";
import { errorBox } from "./parts.js";

/**
 * Shows a dialog that stays open with the error if the action fails.
 * @param {string} title @param {string} verb @param {string} style @param {() => void} done
 * @param {() => Promise<unknown>} action @param {...unknown} children
 */
export function ask(title, verb, style, done, action, ...children) {
  const problem = h("div", null);
  const submit = (/** @type {Event} */ e) => {
    e.preventDefault();
    action().then(() => { dialog.close(); toast(`${verb}: accepted by the hub.`); done(); }, (err) => problem.replaceChildren(errorBox(err)));
  };
  const dialog = /** @type {HTMLDialogElement} */ (h("dialog", { "aria-labelledby": "dialog-title" }, h("form", { novalidate: true, on: { submit, input: () => problem.replaceChildren() } },
    h("h2", { id: "dialog-title" }, title), children, problem,
    h("div", { class: "actions" }, h("button", { class: "button", type: "button", on: { click: () => dialog.close() } }, "Cancel"), h("button", { class: `button ${style}`, type: "submit" }, verb)))));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

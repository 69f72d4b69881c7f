// Single sign-on: the way to the identity provider and back, and the page that confirms a terminal's code.

import { call } from "./api.js";
import { h } from "./dom.js";
import { ago, when } from "./format.js";
import { errorBox } from "./parts.js";

const returnKey = "atoll-return-to";
export const callbackPath = "/ui/sso/callback";

/** @param {string} path @param {object} body */
const post = (path, body) => call(path, /** @type {any} */ ({ method: "POST", body }));

/**
 * Adds the button to the sign-in form if the hub has a provider.
 * @param {HTMLElement} place
 * @param {(err: unknown) => void} onError
 * @returns {Promise<boolean>} whether there is a button
 */
export async function offerSSO(place, onError) {
  /** @type {{url: string} | null} */
  const offer = await call("/ui/api/sso").catch(() => null);
  if (!offer) return false;
  const here = location.pathname + location.search;
  async function begin() {
    // The provider returns to the hub's own URL, which would not get a cookie that was set under another name.
    const hub = new URL(here, offer?.url);
    if (hub.origin !== location.origin) { location.assign(hub); return; }
    try {
      const { url } = await post("/ui/sso/begin", {});
      try { sessionStorage.setItem(returnKey, here); } catch { /* the user lands on the first page */ }
      location.assign(url);
    } catch (err) { onError(err); }
  }
  place.replaceChildren(h("button", { class: "button main", type: "button", id: "sso", on: { click: begin } }, "Sign in with single sign-on"),
    h("p", { class: "small quiet or" }, "or with a local token"));
  place.hidden = false;
  return true;
}

/** Completes a sign-in on the callback page, and takes the authorization code out of the address bar. */
export function finishSSO() {
  const query = location.search.slice(1);
  let to = "/ui/";
  try { to = sessionStorage.getItem(returnKey) ?? to; } catch { /* as above */ }
  history.replaceState(null, "", to);
  return post("/ui/sso/finish", { query });
}

/**
 * The user types the code, and never gets it in a link: a link from a stranger would log the stranger's terminal in.
 * @param {HTMLElement} root
 * @param {{me: {name: string}}} app
 */
export function terminal(root, app) {
  document.title = "Log in a terminal · atoll";
  const code = /** @type {HTMLInputElement} */ (h("input", { class: "field mono code", id: "code", maxlength: 12, autocomplete: "off", autocapitalize: "characters", spellcheck: "false", placeholder: "XXXX-XXXX" }));
  const problem = h("div", null);
  const panel = h("div", { class: "panel terminal" });

  /** @param {() => Promise<void>} action @param {...unknown} children */
  function step(action, ...children) {
    const submit = (/** @type {Event} */ e) => { e.preventDefault(); problem.replaceChildren(); action().catch((err) => problem.replaceChildren(errorBox(err))); };
    panel.replaceChildren(h("form", { novalidate: true, on: { submit } }, children, problem));
  }

  async function review() {
    /** @type {{from: string, since: string, expires: string}} */
    const t = await post("/ui/api/terminal", { code: code.value });
    step(confirm, h("p", null, "The terminal with the code ", h("b", { class: "mono" }, code.value.toUpperCase()), ` asked ${ago(t.since)}, from the address `, h("b", { class: "mono" }, t.from), "."),
      h("p", null, "It will act as ", h("b", null, app.me.name), ` until ${when(t.expires, null)}. Confirm only if you ran the command yourself.`),
      h("div", { class: "actions" }, h("a", { class: "button", href: "/ui/" }, "Cancel"), h("button", { class: "button main", type: "submit", id: "confirm" }, "Log in this terminal")));
  }

  async function confirm() {
    await post("/ui/api/terminal", { code: code.value, confirm: true });
    panel.replaceChildren(h("p", { role: "status" }, "The terminal is logged in. You can close this page."));
  }

  step(review, h("div", null, h("label", { class: "label", for: "code" }, "The code that ", h("code", null, "atoll fleet login"), " printed"), code),
    h("div", { class: "actions" }, h("button", { class: "button main", type: "submit" }, "Continue")));
  root.replaceChildren(h("h1", { class: "title" }, "Log in a terminal"), panel);
  code.focus();
  return {};
}

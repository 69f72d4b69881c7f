// The page of who is not signed in.

import { call } from "./api.js";
import { h, ring } from "./dom.js";
import { errorBox } from "./parts.js";
import { offerSSO } from "./sso.js";

export function signin(root, { onDone, over, failure }) {
  document.title = "Sign in · atoll";
  const token = h("input", { class: "field mono", id: "token", name: "token", type: "password", required: true, autocomplete: "current-password", spellcheck: "false", placeholder: "atollu_…" });
  const sso = h("div", { class: "sso", hidden: true });
  const problem = h("div", null, failure ? errorBox(failure) : over ? h("p", { class: "quiet small", role: "status" }, "Your session has ended.") : null);
  const button = h("button", { class: "button main", type: "submit" }, "Sign in");
  root.replaceChildren(h("main", { class: "signin", id: "main", tabindex: -1 },
    h("form", { class: "panel", novalidate: true, on: {
      submit: async (e) => {
        e.preventDefault();
        if (!token.value.trim()) { token.focus(); return; }
        button.disabled = true;
        try { onDone(await call("/ui/login", { method: "POST", body: { token: token.value.trim() } })); } catch (err) {
          problem.replaceChildren(errorBox(err.status === 401 ? { message: "This token is not valid. It is incomplete, or has been deleted." } : err));
          token.select();
        } finally { button.disabled = false; }
      },
    } },
    h("div", { class: "signin-brand" }, ring(), h("h1", null, "atoll")), sso,
    h("div", null, h("label", { class: "label", for: "token" }, "Token"), token),
    problem, button,
    h("p", { class: "small quiet" }, "Use the same token as for kubectl and git. A hub administrator creates one with ", h("code", null, "atoll fleet user create NAME")))));
  token.focus();
  offerSSO(sso, (err) => problem.replaceChildren(errorBox(err))).then((offered) => button.classList.toggle("main", !offered));
}

// The audit trail: who did what, and for one site, who put each app there and who approved.

import { call } from "./api.js";
import { h, morph } from "./dom.js";
import { human, short, when } from "./format.js";
import { appLink, drawn, empty, errorBox, loading, rolloutLink, siteLink } from "./parts.js";

/**
 * @typedef {{id: string, time: string, event: string, user?: string, facts?: Record<string, string>}} AuditEvent
 * @typedef {{name: string, commit: string, title: string, author?: string, pushedBy?: string, at: string}} Release
 * @typedef {{app: string, release?: Release, approvals: AuditEvent[]}} Origin
 * @typedef {{events: AuditEvent[], continue?: string, origins?: Origin[]}} Page
 */

/** @type {Record<string, string>} An event that is not listed is shown by its name. */
const phrases = {
  release: "released", push: "pushed", "push.refused": "had a push refused", "push.withheld": "had a commit with a secret withheld", "image.push": "pushed an image", "image.delete": "deleted an image",
  "rollout.waiting": "queued", "rollout.running": "is rolling out", "rollout.baking": "is baking", "rollout.awaitingapproval": "awaits approval of",
  "rollout.held": "put on hold", "rollout.halted": "halted", "rollout.done": "completed", "rollout.superseded": "superseded", "rollout.undone": "undid",
  "site.create": "created", "site.update": "changed", "site.delete": "deleted", "site.approve": "approved the enrolment of", "site.enrol": "enrolled as",
  "site.revoke": "revoked", "site.restore": "began to restore", "site.failover": "began a failover of", "site.failback": "began a failback of",
  "site.rekey": "ordered a rekey of", "site.rekey.refused": "was refused a rekey of", "site.rekey.accept": "got a new identity as",
  "site.rekey.done": "finished the rekey of", "site.node-key": "registered a server's key for", "site.unlock": "unlocked a disk of",
  "object.create": "created", "object.update": "changed", "object.delete": "deleted", reach: "changed an object at", "reach.open": "opened a stream to",
  "enrol-token.create": "created an enrolment token", "enrol-token.delete": "deleted an enrolment token",
  "user-token.create": "created a user token", "user-token.delete": "deleted a user token", "role.grant": "granted a role", "role.revoke": "revoked a role",
  "sso.login": "signed in", "sso.terminal": "logged in a terminal", "sso.refused": "was refused a sign-in", "sso.changed": "changed groups",
  "node.retire": "retired a node of",
  "run.create": "started a run", "run.refused": "was refused a run", "run.cancel": "cancelled a run", "run.resume": "resumed a run",
  "run.delete": "deleted a Pod at", "run.output": "read the output of a run", "run.end": "finished a run",
  "spare.approve": "approved a spare for", "spare.refused": "was refused a spare for", "spare.install": "was installed at",
  "session.open": "opened a session at", "session.close": "ended a session at", "session.replay": "replayed a shell of",
  "sso.logout": "signed out", "sso.ended": "was signed out by the provider", "audit.gap": "could not store some events; audit-fleet.log has them",
};

/** @param {HTMLElement} root */
export function audit(root) {
  document.title = "Audit · atoll";
  const asked = new URL(location.href).searchParams;
  const site = input("audit-site", "Site", asked.get("site"));
  const search = input("audit-search", "User, release, event or any text", asked.get("q"));
  const content = h("div", { class: "stack" }, loading());
  let request = new AbortController();
  /** @type {Page | null} */
  let page = null;

  /** @param {boolean} older whether to add the next page */
  async function load(older) {
    request.abort();
    const { signal } = request = new AbortController();
    const typed = new URLSearchParams([["site", site.value.trim()], ["q", search.value.trim()]].filter(([, value]) => value));
    if (!older) history.replaceState(null, "", `/ui/audit${typed.size ? `?${typed}` : ""}`);
    const query = new URL(location.href).searchParams;
    const name = query.get("site") ?? "";
    if (older) query.set("before", page?.continue ?? "");
    try {
      /** @type {Page} */
      const next = await call(`/ui/api/audit?${query}`, /** @type {any} */ ({ signal }));
      page = older && page ? { ...page, events: [...page.events, ...next.events], continue: next.continue } : next;
      morph(content, name ? origins(name, page.origins ?? []) : null, events(page, name),
        page.continue ? h("p", { data: { key: "older" } }, h("button", { class: "button", type: "button", id: "older", on: { click: () => load(true) } }, "Show older events")) : null);
      drawn();
    } catch (err) {
      if (signal.aborted) return;
      const missing = name && /** @type {{status?: number}} */ (err).status === 404;
      morph(content, missing ? empty("No such site", `There is no site ${name}, or you may not see it.`, null) : errorBox(err));
    }
  }

  root.replaceChildren(h("h1", { class: "title" }, "Audit trail"),
    h("form", { class: "tools audit-tools", role: "search", on: { submit: (/** @type {Event} */ e) => { e.preventDefault(); load(false); } } },
      site, search, h("button", { class: "button", type: "submit" }, "Search")), content);
  load(false);
  return { search, close: () => request.abort() };
}

/** @param {string} id @param {string} label @param {string | null} value */
function input(id, label, value) {
  return /** @type {HTMLInputElement} */ (h("input", { class: "field", id, type: "search", value, placeholder: label, "aria-label": label, maxlength: 100, autocomplete: "off", spellcheck: "false" }));
}

/** @param {string[]} titles */
const head = (titles) => h("thead", null, h("tr", null, titles.map((text) => h("th", { scope: "col" }, text))));

/** @param {string} site @param {Origin[]} all */
function origins(site, all) {
  return h("section", { class: "panel", "aria-label": "Origins", data: { key: "origins" } }, h("header", null, h("h2", null, "Who put this on ", siteLink(site))),
    all.length ? h("table", { class: "rows cards" }, head(["App", "Version from", "Pushed by", "Approved by"]), h("tbody", null, all.map(origin)))
      : h("p", { class: "inside quiet" }, "The site has no apps."));
}

/** @param {Origin} o */
function origin({ app, release: r, approvals }) {
  if (!r) return h("tr", null, h("td", null, appLink(app)), h("td", { class: "quiet", colspan: 3 }, "The running version is in none of the hub's releases."));
  return h("tr", null, h("td", null, appLink(app)),
    h("td", null, h("div", null, rolloutLink(r.name, r.name), ` ${r.title}`), h("div", { class: "quiet" }, h("code", null, short(r.commit)), r.author ? ` by ${r.author}` : "")),
    h("td", { data: { label: "Pushed by" } }, h("b", null, r.pushedBy || "the hub, from its source"), h("div", { class: "quiet" }, when(r.at, null))),
    h("td", { data: { label: "Approved by" } }, approvals.length ? approvals.map(approval) : h("span", { class: "quiet" }, "No approval is recorded")));
}

/** @param {AuditEvent} e */
function approval({ user, time, facts = {} }) {
  return h("div", null, h("b", null, user), facts.promote ? `, wave ${facts.promote} of ${facts.rollout}` : `, override of ${facts.rollout}`,
    h("div", { class: "quiet" }, when(time, null), facts.reason ? `: ${facts.reason}` : ""));
}

/** @param {Page} page @param {string} site */
function events(page, site) {
  if (!page.events.length) return h("p", { class: "quiet", role: "status" }, page.continue ? "No recent event matches." : "No event matches.");
  return h("section", { class: "panel", "aria-label": "Audit events", data: { key: "events" } }, h("header", null, h("h2", null, site ? `Events of ${site}` : "Events, newest first")),
    h("table", { class: "rows cards events" }, head(["When", "Who", "What", "Details"]), h("tbody", null, page.events.map(row))));
}

/** @param {AuditEvent} e */
function row(e) {
  const { site, rollout, release, resource, name, ...rest } = e.facts ?? {};
  const subject = rollout ?? release;
  // The phrase says how a rollout was steered, and the hub's own events about it repeat the last user's name and reason.
  const repeated = !rollout ? [] : e.user ? ["hold", "promote"] : ["by", "reason"];
  return h("tr", { data: { key: e.id } }, h("td", { class: "quiet" }, h("time", { datetime: e.time, title: e.time }, when(e.time, null))),
    h("td", null, e.user ? h("b", null, e.user) : h("span", { class: "quiet" }, "the hub")),
    h("td", { title: e.event }, e.event === "rollout.steered" ? steering(rest) : phrases[e.event] ?? e.event, " ",
      subject ? rolloutLink(subject, subject) : site ? h("a", { href: `/ui/audit?site=${encodeURIComponent(site)}` }, site) : resource ? `${resource}/${name ?? "*"}` : null),
    h("td", { class: "details" }, Object.entries(rest).filter(([key]) => !repeated.includes(key))
      .map(([key, value]) => h("span", null, h("span", { class: "quiet" }, `${key} `), /^[0-9a-f]{40}$/.test(value) ? short(value) : human(value)))));
}

/** @param {Record<string, string>} facts */
function steering(facts) {
  if (facts.promote) return `approved wave ${facts.promote} of`;
  if (facts.undo) return "undid";
  if (facts.retry) return "retried";
  if (facts.hold) return facts.hold === "true" ? "put on hold" : "resumed";
  return "changed";
}

// The alerts that are firing: what broke, where, since when, and what to do.

import { call } from "./api.js";
import { askReason } from "./dialog.js";
import { h, morph } from "./dom.js";
import { count, human, lasting, plural, when } from "./format.js";
import { pressed } from "./outcomes.js";
import { drawn, empty, errorBox, loading, siteLink, status } from "./parts.js";
import { poll } from "./poll.js";

/**
 * @typedef {{site?: string, subject?: string, text: string, since?: string, recovering?: boolean}} Problem
 * @typedef {{id: string, type: string, severity: string, summary: string, remedy: string, since?: string, path: string,
 *   sites: number, count: number, problems: Problem[], acknowledged?: {by: string, at: string, reason: string}}} Alert
 * @typedef {{alerts: Alert[], receivers: number, readOnly?: string[]}} List
 * @typedef {{me: {steers?: boolean, limited?: boolean, teamOnly?: boolean}, fleet: {index: Map<string, number>}, board: {alerts?: unknown} | null}} App
 */

// The event stream carries only the count of alerts.
const pollMilliseconds = 5000;

/** @param {HTMLElement} root @param {App} app */
export function alerts(root, app) {
  document.title = "Alerts · atoll";
  const address = new URL(location.href).searchParams;
  /** @param {string} name @param {string} label @param {string[][]} options */
  const select = (name, label, options) => /** @type {HTMLSelectElement} */ (h("select", { class: "field", name, "aria-label": label },
    options.map(([value, text]) => h("option", { value, selected: value === address.get(name) }, text))));
  const search = /** @type {HTMLInputElement} */ (h("input", {
    class: "field", id: "filter", name: "q", type: "search", autocomplete: "off", spellcheck: "false", value: address.get("q") ?? "",
    placeholder: "Site, type, text or region=south", "aria-label": "Filter alerts",
  }));
  const severity = select("severity", "Severity", [["", "Any severity"], ["critical", "Critical"], ["warning", "Warning"]]);
  const state = select("acknowledged", "Acknowledgement", [["", "Any state"], ["no", "Unacknowledged"], ["yes", "Acknowledged"]]);
  const results = h("div", null, loading());
  root.replaceChildren(h("h1", { class: "title" }, "Alerts"), h("div", { class: "tools alert-tools" }, search, severity, state), results);

  // The hub applies a site's name or a selector, because an alert lists only its first problems, and not their labels.
  function siteQuery() {
    const text = search.value.trim();
    if (/[=!(]/.test(text)) return `?sites=${encodeURIComponent(text)}`;
    return app.fleet.index.has(text) ? `?site=${encodeURIComponent(text)}` : "";
  }

  let asked = siteQuery();
  const summary = () => JSON.stringify(app.board?.alerts);
  let counted = summary();
  let typing = 0;
  // Only /v1/alerts says which alerts a limited user may acknowledge.
  /** @type {import("./poll.js").Poll<List>} */
  const list = poll(() => (asked || app.me.limited ? `/v1/alerts${asked}` : "/ui/api/alerts"), draw, pollMilliseconds);

  /** @param {Alert} a */
  function matches(a) {
    const words = asked ? [] : search.value.toLowerCase().split(/\s+/);
    const text = [a.type, a.summary, ...a.problems.map((p) => `${p.site ?? ""} ${p.text}`)].join(" ").toLowerCase();
    return words.every((word) => text.includes(word)) && (!severity.value || a.severity === severity.value) &&
      (!state.value || (state.value === "yes") === Boolean(a.acknowledged));
  }

  function draw() {
    const filtered = Boolean(search.value.trim() || severity.value || state.value);
    morph(results, list.failure ? errorBox(list.failure) : null,
      list.value ? body({ ...list.value, alerts: list.value.alerts.filter(matches).sort(acknowledgedLast) }, filtered, app.me) : !list.failure && loading());
    if (list.value) drawn();
  }

  function filter() {
    const to = new URL(location.href);
    for (const { name, value } of [search, severity, state]) { if (value) to.searchParams.set(name, value); else to.searchParams.delete(name); }
    history.replaceState(history.state, "", to);
    if (siteQuery() === asked) { draw(); return; }
    asked = siteQuery();
    list.reload();
  }

  root.oninput = () => { clearTimeout(typing); typing = setTimeout(filter, 250); };
  root.onclick = (e) => {
    const a = list.value?.alerts.find((x) => x.id === pressed(e).ack);
    const query = asked;
    if (!a) return;
    askReason({
      title: "Acknowledge this alert", subject: a.type, button: "Acknowledge", icon: "done", done: list.reload,
      explain: `${human(a.summary)}. Others see that you attend to it, until it is resolved or gets worse.`,
      send: (reason) => call(`/v1/alerts/${encodeURIComponent(a.id)}/acknowledge${query}`, /** @type {any} */ ({ method: "POST", body: { reason } })),
    });
  };
  return {
    search,
    update(/** @type {string} */ what) {
      if (what === "all") filter(); // the names of the sites have arrived
      if (summary() !== counted) { counted = summary(); list.reload(); }
    },
    close() { list.close(); clearTimeout(typing); root.onclick = root.oninput = null; },
  };
}

/** @param {Alert} a @param {Alert} b */
const acknowledgedLast = (a, b) => Number(Boolean(a.acknowledged)) - Number(Boolean(b.acknowledged));

/** @param {List} list @param {boolean} filtered @param {App["me"]} me */
function body(list, filtered, me) {
  // An alert without sites is about a rollout or the hub, and takes an operator of all sites.
  const mayAcknowledge = (/** @type {Alert} */ a) => Boolean(me.steers && !me.teamOnly && !list.readOnly?.includes(a.id));
  const owner = me.teamOnly ? "Your team" : "The hub";
  const critical = list.alerts.filter((a) => a.severity === "critical").length;
  const firing = list.alerts.length ? `${filtered ? "Matching: " : ""}${count(critical)} critical, ${plural(list.alerts.length - critical, "warning")}. ` : "";
  const notified = list.receivers ? `${owner} has ${plural(list.receivers, "receiver")}.` : `${owner} has no receiver, so nobody is notified.`;
  const none = filtered ? empty("No firing alert matches", "Change or clear the filter.", null)
    : empty("No alert is firing", me.teamOnly ? "Your team's failing apps, halted rollouts and refused commits appear here." : "Dead nodes, offline sites, failing apps, device alarms and halted rollouts appear here.", null);
  return [h("p", { class: "quiet", role: "status" }, firing + notified),
    list.alerts.length ? h("div", { class: "alerts" }, list.alerts.map((a) => card(a, mayAcknowledge(a)))) : none];
}

/** @param {Alert} a @param {boolean} mayAcknowledge */
function card(a, mayAcknowledge) {
  const health = a.severity === "critical" ? "failing" : "short";
  const ack = a.acknowledged;
  return h("article", { class: `panel alert c-${health}${ack ? " acknowledged" : ""}`, data: { key: a.id } },
    h("div", { class: "head-line" }, status(health, a.severity), h("span", { class: "tag" }, a.type),
      a.since ? h("span", { class: "quiet" }, `for ${lasting(a.since)}, since ${when(a.since, null)}`) : null,
      a.count === a.problems.length && a.problems.every((p) => p.recovering) ? status("changing", "recovering") : null,
      mayAcknowledge && !ack ? h("button", { type: "button", class: "button", data: { ack: a.id } }, "Acknowledge") : null),
    h("h2", null, a.path === "/ui/alerts" ? human(a.summary) : h("a", { href: a.path }, human(a.summary))),
    ack ? h("p", { class: "acknowledgement" }, h("b", null, `Acknowledged by ${ack.by}`), `, ${when(ack.at, null)}: ${ack.reason}`) : null,
    h("p", { class: "quiet small" }, a.remedy.split("`").map((text, i) => (i % 2 ? h("code", null, text) : text))),
    a.count > 1 ? problems(a) : null);
}

/** @param {Alert} a */
function problems(a) {
  const more = a.count - a.problems.length;
  return h("details", null, h("summary", null, a.sites === a.count ? plural(a.sites, "site") : plural(a.count, "problem")),
    h("ul", null, a.problems.map((p) => h("li", null, p.site ? siteLink(p.site) : h("span", null, p.subject),
      h("span", { class: "quiet" }, human(p.text), p.recovering ? " (recovering)" : "")))),
    more ? h("p", { class: "quiet small" }, `and ${count(more)} more`) : null);
}

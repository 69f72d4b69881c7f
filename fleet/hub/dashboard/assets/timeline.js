// A site's history, newest first.

import { call } from "./api.js";
import { h, morph } from "./dom.js";
import { human } from "./format.js";
import { errorBox, loading, rolloutLink, status } from "./parts.js";

/** @typedef {{time: string, kind: string, subject?: string, state?: string, text: string, by?: string}} SiteEvent */

const filters = [["", "All events"], ["release,rollback,app", "Releases and apps"], ["verdict", "Verdicts"], ["alert,device", "Alerts"],
  ["node,connection", "Nodes and uplink"], ["operation", "Operations"]];
/** @type {Record<string, string>} */
const colours = { CanTrade: "healthy", AtRisk: "short", CannotTrade: "failing", rollback: "back", release: "changing", alert: "away", device: "away" };
const clock = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });
const pageSize = 10;
const mostShown = 1000;

/** @param {Element} root @param {string} site */
export function timeline(root, site) {
  const content = h("div", null, h("div", { class: "inside" }, loading()));
  const filter = /** @type {HTMLSelectElement} */ (h("select", { class: "field", "aria-label": "Kind of event", on: { change: () => { limit = pageSize; load(); } } },
    filters.map(([value, text]) => h("option", { value }, text))));
  let limit = pageSize;
  let request = new AbortController();

  async function load() {
    request.abort();
    const { signal } = request = new AbortController();
    const query = new URLSearchParams([["limit", String(limit)], ...filter.value.split(",").filter(Boolean).map((kind) => ["kind", kind])]);
    try {
      /** @type {{events: SiteEvent[], continue?: string}} */
      const page = await call(`/v1/history/sites/${encodeURIComponent(site)}?${query}`, /** @type {any} */ ({ signal }));
      morph(content, table(page.events), page.continue ? h("p", { class: "inside", data: { key: `older-${limit < mostShown}` } }, older()) : null);
    } catch (err) {
      if (!signal.aborted) morph(content, h("div", { class: "inside" }, errorBox(err)));
    }
  }
  const older = () => (limit < mostShown
    ? h("button", { class: "button", type: "button", id: "older-events", on: { click: () => { limit = Math.min(4 * limit, mostShown); load(); } } }, "Show older events")
    : ["Older events: ", h("code", null, `atoll fleet site history ${site} --limit 0`)]);

  root.replaceChildren(h("section", { class: "panel history", "aria-label": "History" }, h("header", null, h("h2", null, "History"),
    h("div", { class: "tools" }, h("a", { class: "small", href: `/ui/availability?site=${encodeURIComponent(site)}&by=cause` }, "Availability"), filter)), content));
  load();
  return { update: load, close: () => request.abort() };
}

/** @param {SiteEvent[]} events */
function table(events) {
  if (!events.length) return h("p", { class: "inside quiet" }, "No event matches.");
  return h("table", { class: "rows cards" }, h("thead", null, h("tr", null, ["When", "Kind", "Event"].map((text) => h("th", { scope: "col" }, text)))),
    h("tbody", null, events.map((e) => h("tr", null,
      h("td", { class: "quiet nowrap" }, h("time", { datetime: e.time, title: e.time }, clock.format(new Date(e.time)))),
      h("td", { class: "nowrap" }, status(colours[e.state ?? e.kind] ?? "new", e.kind)),
      h("td", null, text(e), e.by ? h("span", { class: "quiet" }, byline(e)) : null)))));
}

/** @param {SiteEvent} e */
function byline(e) {
  if (e.kind === "rollback") return ` (released by ${e.by})`;
  return e.kind === "release" && !e.text.includes(": undo to ") ? ` (pushed by ${e.by})` : ` (by ${e.by})`;
}

/** @param {SiteEvent} e */
function text(e) {
  const release = ["release", "rollback", "app"].includes(e.kind) ? e.subject : "";
  if (!release) return human(e.text);
  return [rolloutLink(release, release), e.text.startsWith(`${release}:`) ? e.text.slice(release.length) : `: ${human(e.text)}`];
}

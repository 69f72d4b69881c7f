// For how long sites could not trade: a chart over time, and a table by site, cause or label.

import { call } from "./api.js";
import { h, morph } from "./dom.js";
import { count, plural } from "./format.js";
import { drawn, empty, errorBox, loading, siteLink } from "./parts.js";

/**
 * @typedef {{tradingSeconds: number, cannotTradeSeconds: number, unknownSeconds: number}} Seconds
 * @typedef {Seconds & {name: string, sites: number, outages: number, cause?: string}} Row
 * @typedef {{by: string, total: Row, rows: Row[], buckets: (Seconds & {from: string})[], bucketSeconds: number, warnings?: string[]}} Report
 */

const periods = [["24h", "Last 24 hours"], ["7d", "Last 7 days"], ["30d", "Last 30 days"], ["90d", "Last 90 days"], ["395d", "Last 13 months"]];
const shownRows = 200;
const tenths = new Intl.NumberFormat("en-US", { minimumFractionDigits: 1, maximumFractionDigits: 1 });

// These two round as the CLI does: never in the fleet's favour.
/** @param {number} seconds */
const minutes = (seconds) => tenths.format(Math.ceil(seconds / 6) / 10);
/** @param {Seconds} s */
function available(s) {
  const known = s.tradingSeconds + s.cannotTradeSeconds;
  return known ? `${(Math.floor(100000 * (s.tradingSeconds / known)) / 1000).toFixed(3)}%` : "unknown";
}

/** @param {HTMLElement} root */
export function availability(root) {
  document.title = "Availability · atoll";
  const asked = new URL(location.href).searchParams;
  const site = asked.get("site") ?? "";
  const [grouping, key = ""] = (asked.get("by") ?? "site").split(":");
  const since = choice("since", "Period", periods, asked.get("since") ?? "30d");
  const by = choice("by", "Rows", [["site", "By site"], ["cause", "By cause"], ["label", "By label"]], grouping);
  const label = field("label", "Label, such as region", key);
  const selector = field("selector", "Selector, such as region=south", asked.get("selector") ?? "");
  const content = h("div", { class: "stack" }, loading());
  let request = new AbortController();

  function query() {
    const rows = by.value === "label" ? `label:${label.value.trim()}` : by.value;
    return new URLSearchParams([["since", since.value], ["by", rows], ["selector", selector.value.trim()], ["site", site]].filter(([, value]) => value));
  }

  async function load() {
    request.abort();
    const { signal } = request = new AbortController();
    label.hidden = by.value !== "label";
    if (!label.hidden && !label.value.trim()) { label.focus(); morph(content, h("p", { role: "status" }, "Type the key of a label.")); return; }
    history.replaceState(null, "", `/ui/availability?${query()}`);
    try {
      morph(content, report(await call(`/v1/history/availability?${query()}`, /** @type {any} */ ({ signal }))));
      drawn();
    } catch (err) {
      if (!signal.aborted) morph(content, errorBox(err));
    }
  }

  async function download() {
    try {
      /** @type {{csv: string}} */
      const { csv } = await call(`/v1/history/availability?${query()}&format=csv`);
      const link = /** @type {HTMLAnchorElement} */ (h("a", { href: URL.createObjectURL(new Blob([csv], { type: "text/csv" })), download: "availability.csv" }));
      link.click();
      URL.revokeObjectURL(link.href);
    } catch (err) {
      morph(content, errorBox(err));
    }
  }

  root.replaceChildren(h("h1", { class: "title" }, "Availability", site ? [" of ", siteLink(site)] : null),
    h("form", { class: "tools availability-tools", on: { change: load, submit: (/** @type {Event} */ e) => { e.preventDefault(); load(); } } },
      since, by, label, site ? null : selector, h("button", { class: "button", type: "submit" }, "Show"),
      h("button", { class: "button", type: "button", id: "export", on: { click: download } }, "Export CSV")), content);
  load();
  return { search: selector, close: () => request.abort() };
}

/** @param {string} id @param {string} name @param {string[][]} options @param {string} chosen */
function choice(id, name, options, chosen) {
  const all = options.some(([value]) => value === chosen) ? options : [...options, [chosen, chosen]];
  return /** @type {HTMLSelectElement} */ (h("select", { class: "field", id, "aria-label": name },
    all.map(([value, text]) => h("option", { value, selected: value === chosen }, text))));
}

/** @param {string} id @param {string} name @param {string} value */
function field(id, name, value) {
  return /** @type {HTMLInputElement} */ (h("input", { class: "field", id, value, placeholder: name, "aria-label": name, autocomplete: "off", spellcheck: "false" }));
}

/** @param {Report} r */
function report(r) {
  const { total } = r;
  const warnings = (r.warnings ?? []).map((text) => h("p", { class: "error", role: "status" }, `Warning: ${text}`));
  if (!total.sites) return [warnings, empty("No sites", "No site with these labels was enrolled in this period. A site's own page links to its availability.", null)];
  return [warnings,
    h("p", { class: "availability-sum", role: "status" }, `${plural(total.sites, "site")}: `, h("b", null, `${minutes(total.cannotTradeSeconds)} minutes unable to trade`),
      ` in ${plural(total.outages, "outage")}, and ${minutes(total.unknownSeconds)} minutes unknown.`,
      total.tradingSeconds + total.cannotTradeSeconds ? ` Available in the known time: ${available(total)}.` : " These sites have sent no verdict."),
    h("div", { class: "charts" }, chart(r, "Minutes unable to trade", "down", (b) => b.cannotTradeSeconds), chart(r, "Minutes unknown", "unknown", (b) => b.unknownSeconds)),
    table(r)];
}

/**
 * Each chart has its own scale, because one offline site would otherwise dwarf every outage.
 * @param {Report} r @param {string} title @param {string} kind @param {(b: Seconds) => number} value
 */
function chart(r, title, kind, value) {
  const hourly = r.bucketSeconds < 86400;
  const format = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", timeZone: "UTC", ...(hourly ? { hour: "2-digit", minute: "2-digit" } : {}) });
  const at = (/** @type {{from: string}} */ b) => format.format(new Date(b.from));
  const worst = r.buckets.reduce((a, b) => (value(b) > value(a) ? b : a));
  const most = value(worst);
  const summary = most ? `most: ${minutes(most)} on ${at(worst)}` : "none";
  return h("section", { class: "panel", "aria-label": title },
    h("header", null, h("h2", null, title), h("span", { class: "small quiet" }, summary)),
    h("div", { class: "inside" },
      h("div", { class: `chart ${kind}`, role: "img", "aria-label": `${title}, ${summary}` }, r.buckets.map((b) => h("span", { title: `${at(b)}: ${minutes(value(b))} min` },
        value(b) ? h("span", { vars: { height: `${(100 * value(b)) / most}%` } }) : null))),
      h("div", { class: "axis small quiet" }, h("span", null, at(r.buckets[0])),
        h("span", null, `per ${hourly ? "hour" : r.bucketSeconds === 86400 ? "day" : "week"}, UTC`), h("span", null, at(r.buckets[r.buckets.length - 1])))));
}

/** @param {Report} r */
function table(r) {
  /** @type {([string, (row: Row) => Node | string] | null)[]} */
  const all = [
    [r.by === "site" ? "Site" : r.by === "cause" ? "Cause" : r.by.slice("label:".length), (row) => (r.by === "site" ? siteLink(row.name) : row.name || "(none)")],
    r.by === "site" ? null : ["Sites", (row) => count(row.sites)],
    ["Cannot trade (min)", (row) => minutes(row.cannotTradeSeconds)], ["Unknown (min)", (row) => minutes(row.unknownSeconds)], ["Outages", (row) => count(row.outages)],
    r.by === "cause" ? null : ["Available", available], r.by === "cause" ? null : ["Main cause", (row) => row.cause ?? "–"],
  ];
  const columns = all.filter((column) => column !== null);
  if (!r.rows.length) return null;
  return h("section", { class: "panel", "aria-label": "Table", data: { key: r.by } },
    h("table", { class: "rows cards" }, h("thead", null, h("tr", null, columns.map(([title]) => h("th", { scope: "col" }, title)))),
      h("tbody", null, r.rows.slice(0, shownRows).map((row) => h("tr", { data: { key: row.name } },
        columns.map(([title, cell], i) => h("td", i ? { data: { label: title } } : null, cell(row))))))),
    r.rows.length > shownRows ? h("p", { class: "inside quiet" }, `These are the worst ${shownRows} of ${count(r.rows.length)} rows. The export has all.`) : null);
}

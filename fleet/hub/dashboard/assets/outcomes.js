// Parts that the pages of runs, host updates and regions share: how the sites have fared, and why some failed.

import { h, icon } from "./dom.js";
import { count, human, plural } from "./format.js";
import { empty, errorBox, loading, siteLink, status } from "./parts.js";
import { orderOf, sorted } from "./sort.js";

/**
 * @typedef {{site: string, state: string, cause: string}} Outcome
 * @typedef {Record<string, [health: string, word: string]>} States In the order in which they need attention.
 * @typedef {{id: string, button: string, icon?: string, danger?: boolean}} Action
 */

export const pageSize = 100;
const shownCauses = 10;
const sitesPerCause = 12;

/** @param {States} states @param {string} state */
export const stateMark = (states, state) => status(...(states[state] ?? ["new", state]));

/** @param {States} states @param {Record<string, number>} counts */
export function tally(states, counts) {
  return h("ul", { class: "tally" }, Object.entries(states).filter(([state]) => counts[state] > 0)
    .map(([state, [health, word]]) => h("li", { data: { key: state } }, status(health, `${count(counts[state])} ${word}`))));
}

/**
 * table becomes a list of cards on a narrow screen. The first cell of a row is its title.
 * @param {string[]} titles
 * @param {{key: string, cells: unknown[]}[]} rows
 * @param {boolean} [paged] the rows are the first of a longer list, which chosenOrder has sorted
 */
export function table(titles, rows, paged = false) {
  return h("table", { class: "rows cards outcomes", "data-paged": paged }, h("thead", null, h("tr", null, titles.map((t) => h("th", { scope: "col" }, t)))),
    h("tbody", null, rows.map(({ key, cells }) => h("tr", { data: { key } },
      cells.map((cell, i) => h("td", i && cell ? { data: { label: titles[i] } } : null, cell))))));
}

/**
 * chosenOrder sorts a whole list by the heading that the user has pressed, if any.
 * @template T
 * @param {T[]} items
 * @param {Record<string, (item: T) => string | number | null>} columns by heading, in the table's order
 */
export function chosenOrder(items, columns) {
  const order = orderOf(Object.keys(columns)[0]);
  return order ? sorted(items, items.map(columns[order.column]), order.descending) : items;
}

/**
 * pending is what a page shows until it has data.
 * @param {any} failure
 * @param {string} [missing] the title for a 404
 */
export function pending(failure, missing) {
  if (!failure) return loading();
  return missing && failure.status === 404 ? empty(missing, "It may have been cancelled or removed, or it has none of your sites.", null) : errorBox(failure);
}

/**
 * @param {{list: string, href: string, name: string, line: unknown[], actions?: Action[], allowed?: boolean}} page
 */
export function head({ list, href, name, line, actions = [], allowed }) {
  return [
    h("nav", { class: "crumbs", "aria-label": "Where" }, h("a", { href }, list), h("span", { "aria-hidden": "true" }, "/"), h("span", null, name)),
    h("div", { class: "page-head" }, h("div", null, h("h1", { class: "title" }, name), h("p", { class: "head-line" }, line)),
      actions.length ? h("div", { class: "tools" }, actions.map((a) => h("button", {
        type: "button", class: `button${a.danger ? " danger" : ""}`, data: { key: a.id, step: a.id }, disabled: !allowed,
        title: allowed ? null : "You lack the role for this",
      }, a.icon ? icon(a.icon) : null, a.button))) : null),
  ];
}

/** @param {[string, unknown][]} pairs */
export function facts(pairs) {
  return h("section", { class: "panel", "aria-label": "Details" }, h("header", null, h("h2", null, "Details")),
    h("dl", { class: "facts inside" }, pairs.filter(([, value]) => value).map(([name, value]) => [h("dt", null, name), h("dd", null, value)])));
}

/**
 * causes groups sites by their cause, the most common one first.
 * @param {string} title
 * @param {Outcome[]} failed
 */
export function causes(title, failed) {
  if (!failed.length) return null;
  /** @type {Map<string, string[]>} */
  const groups = new Map();
  for (const { site, cause } of failed) {
    const text = cause.replaceAll(site, "SITE") || "No cause was reported";
    const sites = groups.get(text) ?? [];
    groups.set(text, sites);
    sites.push(site);
  }
  const sorted = [...groups].sort((a, b) => b[1].length - a[1].length);
  return h("section", { class: "panel", "aria-label": title, data: { key: "causes" } }, h("header", null, h("h2", null, title)),
    h("ul", { class: "failed-sites" }, sorted.slice(0, shownCauses).map(([text, sites]) => h("li", { data: { key: text } },
      h("p", null, h("b", null, `${plural(sites.length, "site")}: `), human(sites.length === 1 ? text.replaceAll("SITE", sites[0]) : text)),
      h("p", { class: "site-links small" }, sites.slice(0, sitesPerCause).map(siteLink),
        sites.length > sitesPerCause ? h("span", { class: "quiet" }, `and ${count(sites.length - sitesPerCause)} more`) : null)))),
    sorted.length > shownCauses ? h("p", { class: "inside small quiet" }, `and ${plural(sorted.length - shownCauses, "more cause")}, in the table below`) : null);
}

/**
 * sites lists the first outcomes, those that need attention first. Its button has data-act="more".
 * @param {States} states
 * @param {Outcome[]} outcomes
 * @param {number} shown
 */
export function sites(states, outcomes, shown) {
  const order = Object.keys(states);
  /** @type {Record<string, number>} */
  const counts = {};
  for (const o of outcomes) counts[o.state] = (counts[o.state] ?? 0) + 1;
  const urgentFirst = outcomes.toSorted((a, b) => order.indexOf(a.state) - order.indexOf(b.state) || (a.site < b.site ? -1 : 1));
  const rows = chosenOrder(urgentFirst, { Site: (o) => o.site, State: (o) => order.indexOf(o.state), Detail: (o) => o.cause || null }).slice(0, shown);
  return h("section", { class: "panel", "aria-label": "Sites", data: { key: "sites" } }, h("header", null, h("h2", null, plural(outcomes.length, "site")), tally(states, counts)),
    rows.length ? table(["Site", "State", "Detail"], rows.map((o) => ({ key: o.site, cells: [siteLink(o.site), stateMark(states, o.state), human(o.cause)] })), true) : h("p", { class: "inside quiet" }, "No sites."),
    outcomes.length > shown ? h("p", { class: "inside" }, h("button", { type: "button", class: "button", data: { act: "more" } }, `Show more (${count(outcomes.length - shown)} left)`)) : null);
}

/** @param {Event} e */
export const pressed = (e) => /** @type {HTMLElement} */ (e.target).closest("button")?.dataset ?? {};

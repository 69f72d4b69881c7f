// A rollout's failures by cause, with their sites, images and logs; and the images that the rollout changes.

import { call } from "./api.js";
import { h } from "./dom.js";
import { count, human, plural, when } from "./format.js";
import { appLink, errorBox, loading, siteLink } from "./parts.js";

/**
 * @typedef {{before?: string[], after?: string[], unchanged?: string[]}} ImageChange
 * @typedef {{name: string, outcome: string, at: string, bundle?: string, message?: string}} FailedSite
 * @typedef {{app?: string, cause: string, undo?: boolean, images?: ImageChange, sites: FailedSite[]}} Group
 * @typedef {{at?: string, namespace?: string, pod?: string, container?: string, previous?: boolean, lines?: string[], missing?: string}} Excerpt
 * @typedef {{site: string, excerpt?: Excerpt}} Log a log without an excerpt is being fetched
 * @typedef {{name: string, state: string, failures: number, totals: {rolledBack: number}}} Rollout
 */

// Each log is a request over a shop's uplink, and an entry in the audit log.
const causesWithLogs = 3;
const sitesForLog = 3;
const shownSites = 12;
const shownCauses = 20;
const refreshMillis = 15000;

/** @type {Record<string, string>} */
const outcomes = { failed: "Not rolled back", timedOut: "Timed out", rolledBack: "Rolled back", recovered: "Recovered" };

/** @param {string[] | undefined} images shown as pos:1.4, with the full reference as a tooltip */
export const imageTags = (images) => images?.map((image) => {
  const [name, digest] = image.split("@");
  const tag = name.slice(name.lastIndexOf("/") + 1);
  return h("span", { class: "image-tag", title: image }, digest && !tag.includes(":") ? `${tag}@${digest.slice(0, 15)}` : tag);
});

/**
 * @param {string} label
 * @param {unknown[] | undefined} values
 */
const row = (label, values) => (values?.length ? [h("dt", null, label), h("dd", null, values)] : null);

/** @param {string[] | undefined} images */
const references = (images) => images?.map((image) => h("div", { class: "mono" }, image));

/** @param {ImageChange} c */
const imageRows = (c) => (c.before || c.after
  ? [row("Image before", references(c.before)), row("Image after", references(c.after))]
  : row("Image, unchanged", references(c.unchanged)));

/** @param {Group} g */
const keyOf = (g) => [g.app, g.undo, g.cause].join("/");

/** @param {() => void} draw called when something has arrived */
export function rolloutFailures(draw) {
  /** @type {{groups: Group[], warnings?: string[]}} */
  let found = { groups: [] };
  /** @type {(ImageChange & {app: string})[] | undefined} */
  let images;
  /** @type {unknown} */
  let error = null;
  /** @type {Map<string, Log>} */
  const logs = new Map();
  /** @type {Set<string>} the groups that list all their sites */
  const expanded = new Set();
  let seen = "";
  let fetchedAt = 0;
  let busy = false;
  let closed = false;
  const redraw = () => closed || draw();

  /** @param {Rollout} r fetched again if its counts have changed */
  async function follow(r) {
    const now = [r.name, r.state, r.failures, r.totals.rolledBack].join();
    if (busy || (now === seen && Date.now() - fetchedAt < refreshMillis)) return;
    [busy, seen] = [true, now];
    const path = `/v1/rollouts/${encodeURIComponent(r.name)}`;
    try {
      found = await call(`${path}/failures`);
      images ??= (await call(`${path}/images`)).items;
      error = null;
    } catch (err) { error = err; }
    [busy, fetchedAt] = [false, Date.now()];
    for (const g of found.groups.slice(0, causesWithLogs)) if (g.app && !logs.has(keyOf(g))) fetchLog(g, g.sites.slice(0, sitesForLog));
    redraw();
  }

  /**
   * Shows the lines of the first site that has some, or else why the first site has none.
   * @param {Group} g
   * @param {FailedSite[]} sites
   */
  async function fetchLog(g, sites) {
    /** @type {Log} */
    const log = { site: sites[0].name };
    logs.set(keyOf(g), log);
    /** @type {Log | undefined} */
    let best;
    for (const site of sites) {
      const query = new URLSearchParams({ site: site.name, app: g.app ?? "", bundle: site.bundle ?? "", at: site.at });
      /** @type {Excerpt} */
      const excerpt = await call(`/v1/rollouts/failure-log?${query}`).catch((err) => ({ missing: err.message }));
      if (!best || excerpt.lines) best = { site: site.name, excerpt };
      if (excerpt.lines || closed) break;
    }
    Object.assign(log, best);
    redraw();
  }

  /** @param {Group} g */
  function sitesOf(g) {
    const most = expanded.has(keyOf(g)) ? Infinity : shownSites;
    return Object.entries(outcomes).map(([outcome, label]) => {
      const sites = g.sites.filter((s) => s.outcome === outcome);
      const more = sites.length > most && h("button", { type: "button", class: "button tiny", data: { expand: keyOf(g) } }, `Show ${count(sites.length - most)} more`);
      return sites.length ? row(label, [h("div", { class: "failure-sites" }, sites.slice(0, most).map((s) => siteLink(s.name)), more)]) : null;
    });
  }

  /** @param {Group} g */
  function logOf(g) {
    const log = logs.get(keyOf(g));
    const e = log?.excerpt;
    const options = g.sites.map((s) => h("option", { value: s.name, selected: s.name === log?.site, data: { key: s.name } }, s.name));
    const message = g.sites.find((s) => s.name === log?.site)?.message;
    return h("div", { class: "failure-log" },
      h("div", { class: "failure-log-head" },
        h("label", null, "Log from ", h("select", { class: "field", data: { log: keyOf(g) } }, options)),
        !log || e?.missing ? h("button", { type: "button", class: "button tiny", data: { fetch: keyOf(g) } }, log ? "Try again" : "Show the log") : null),
      message ? h("p", { class: "small quiet" }, `This site reports: ${human(message)}`) : null,
      log && !e ? loading() : null,
      e?.missing ? h("p", { class: "small quiet" }, `No lines: ${human(e.missing)}.`) : null,
      e?.lines ? [
        h("p", { class: "small quiet" }, `Pod ${e.namespace}/${e.pod}, container ${e.container}${e.previous ? " before its last restart" : ""}. Read on ${when(e.at)}.`),
        h("pre", { class: "log", tabindex: "0", role: "group", "aria-label": `Log of ${g.app} at ${log?.site}` }, e.lines.join("\n")),
      ] : null);
  }

  /** @param {Group} g */
  const group = (g) => h("li", { class: "failure", data: { key: keyOf(g) } },
    h("h3", null, g.app ? appLink(g.app) : "The release", ` failed at ${plural(g.sites.length, "site")}${g.undo ? " during the undo" : ""}`),
    h("p", { class: "failure-cause" }, human(g.cause)),
    h("dl", { class: "facts" }, sitesOf(g), imageRows(g.images ?? {})),
    g.app ? logOf(g) : null);

  /** @param {Event} event a click or a change anywhere on the page */
  function handle(event) {
    const control = /** @type {HTMLElement} */ (event.target);
    const key = event.type === "change" ? control.dataset.log : control.dataset.fetch;
    const g = found.groups.find((one) => keyOf(one) === key);
    const chosen = control.closest(".failure")?.querySelector("select")?.value;
    if (g) fetchLog(g, g.sites.filter((s) => s.name === chosen));
    if (control.dataset.expand) expanded.add(control.dataset.expand);
    if (g || control.dataset.expand) draw();
  }

  function failuresPanel() {
    const { groups, warnings } = found;
    if (!groups.length && !warnings && !error) return null;
    const omitted = groups.length - shownCauses;
    const notes = [...(warnings ?? []), ...(omitted > 0 ? [`atoll fleet rollout show lists ${plural(omitted, "more cause")}`] : [])];
    return h("section", { class: "panel", "aria-label": "Failures", data: { key: "failures" } },
      h("header", null, h("h2", null, "Failures"), groups.length ? h("span", { class: "small quiet" }, plural(groups.length, "cause")) : null),
      error ? h("div", { class: "inside" }, errorBox(error)) : null,
      h("ul", { class: "failures" }, groups.slice(0, shownCauses).map(group)),
      notes.map((text) => h("p", { class: "inside small quiet" }, `Note: ${text}.`)));
  }

  const imagesPanel = () => (images?.length ? h("section", { class: "panel", "aria-label": "Images", data: { key: "images" } },
    h("header", null, h("h2", null, "Images")),
    h("ul", { class: "failures" }, images.map((c) => h("li", { class: "failure" }, h("h3", null, appLink(c.app)), h("dl", { class: "facts" }, imageRows(c)))))) : null);

  return { follow, handle, failuresPanel, imagesPanel, close() { closed = true; } };
}

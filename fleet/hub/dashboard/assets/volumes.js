// A site's replicated volumes: the state of each copy, and the age of the last backup.

import { h } from "./dom.js";
import { ago, human, plural, span } from "./format.js";
import { status } from "./parts.js";

/**
 * @typedef {{node: string, state: string}} Copy
 * @typedef {{claim: string, state: string, size: string, used?: string, copies?: Copy[], lastBackup?: string}} Volume
 * @typedef {{volumes: Volume[], omitted?: number, problem?: string, backupSeconds?: number}} Storage
 */

/** @type {Record<string, string>} States of volumes and copies, in the colours of healths. */
const colours = { healthy: "healthy", current: "healthy", filling: "changing", syncing: "changing", degraded: "short", stale: "short", unreachable: "failing", unavailable: "failing", full: "failing" };

/**
 * @param {Storage | undefined} storage
 * @param {boolean} connected whether the report is of now
 */
export function volumes(storage, connected) {
  if (!storage) return null;
  const schedule = storage.backupSeconds ? `backed up every ${span(storage.backupSeconds)}` : "backups are off";
  const headings = ["Claim", "State", "Used", "Copies", "Last backup"].map((text) => h("th", { scope: "col" }, text));
  return h("section", { class: "panel", "aria-label": "Volumes" },
    h("header", null, h("h2", null, "Volumes"), h("span", { class: "small quiet" }, connected ? schedule : `last known; ${schedule}`)),
    storage.problem ? h("div", { class: "inside" }, h("p", { role: "status" }, `At risk: ${human(storage.problem)}`)) : null,
    h("div", { class: "scroll" }, h("table", { class: "rows cards" }, h("thead", null, h("tr", null, headings)), h("tbody", null, storage.volumes.map(row)))),
    storage.omitted ? h("div", { class: "inside quiet" }, `${plural(storage.omitted, "more volume")} not shown. The worst are listed first.`) : null);
}

/** @param {Volume} v */
function row(v) {
  return h("tr", { data: { key: v.claim } },
    h("td", { class: "name" }, v.claim),
    h("td", null, status(colours[v.state] ?? "new", v.state)),
    h("td", { class: "nowrap", data: { label: "Used" } }, v.used ? `${v.used} of ${v.size}` : v.size),
    h("td", null, (v.copies ?? []).map((c) => h("div", { class: "copy" }, status(colours[c.state] ?? "new", `${c.node} ${c.state}`)))),
    h("td", { class: "nowrap", data: { label: "Last backup" } }, ago(v.lastBackup)));
}

// A site's fridges, meters and other devices.

import { h } from "./dom.js";
import { ago, plural } from "./format.js";
import { status } from "./parts.js";

/**
 * @typedef {{name: string, model?: string, state: string, readings?: string, alarm?: string, problem?: string}} Device
 * @typedef {{items: Device[], total: number, reportedAt?: string}} Devices
 */

/** @type {Record<string, string>} States of devices, in the colours of healths. */
const colours = { OK: "healthy", Starting: "changing", Alarm: "failing", Silent: "short", Fault: "short" };

/**
 * @param {Devices | undefined} all
 * @param {boolean} connected whether the states are of now
 */
export function devices(all, connected) {
  if (!all) return null;
  const headings = ["Device", "State", "Readings"].map((text) => h("th", { scope: "col" }, text));
  const omitted = all.total - all.items.length;
  return h("section", { class: "panel", "aria-label": "Devices" },
    h("header", null, h("h2", null, "Devices"), h("span", { class: "small quiet" }, `${connected ? "readings from" : "last known,"} ${ago(all.reportedAt)}`)),
    h("div", { class: "scroll" }, h("table", { class: "rows cards" }, h("thead", null, h("tr", null, headings)), h("tbody", null, all.items.map((d) => row(d, connected))))),
    omitted > 0 ? h("div", { class: "inside quiet" }, `${plural(omitted, "more device")} not shown. The worst are listed first.`) : null);
}

/**
 * @param {Device} d
 * @param {boolean} connected
 */
function row(d, connected) {
  const word = d.state === "OK" ? d.state : d.state.toLowerCase();
  return h("tr", { data: { key: d.name } },
    h("td", { class: "name" }, d.name, h("div", { class: "small quiet" }, d.model ?? "")),
    h("td", { class: "nowrap" }, connected ? status(colours[d.state] ?? "new", word) : status("new", `was ${word}`)),
    h("td", null, d.readings ?? "", [d.alarm, d.problem].filter(Boolean).map((text) => h("div", { class: "small quiet" }, text))));
}

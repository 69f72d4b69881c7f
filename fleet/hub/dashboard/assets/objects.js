// One app at one site: its live objects as a tree, and their events.

import { h, morph } from "./dom.js";
import { ago, human, lasting, plural } from "./format.js";
import { objectDetail } from "./objectdetail.js";
import { pending, pressed, stateMark, tally } from "./outcomes.js";
import { appLink, appStatus, drawn, empty, errorBox, siteLink, status } from "./parts.js";
import { poll } from "./poll.js";
import { callInTurn } from "./slots.js";

/**
 * @typedef {{key: string, kind: string, namespace?: string, name: string, path?: string, depth: number, state: string,
 *   detail?: string, created?: string, containers?: string[]}} LiveObject
 * @typedef {{object: string, at: string, warning?: boolean, reason: string, message: string, count?: number}} LiveEvent
 * @typedef {{app: {state: string, stage?: string, text?: string, why?: string}, unavailable?: string, notes?: string[],
 *   objects?: LiveObject[], events?: LiveEvent[], operates?: boolean}} AppObjects
 */

/** @type {import("./outcomes.js").States} */
const states = {
  failed: ["failing", "failed"], missing: ["failing", "missing"], progressing: ["changing", "progressing"],
  terminating: ["away", "terminating"], ready: ["healthy", "ready"], unread: ["new", "not read"],
};
const refreshMilliseconds = 10000;
const firstEvents = 8;

/** @param {HTMLElement} root @param {unknown} _ @param {{name: string, child: string}} params */
export function objects(root, _, { name: site, child: app }) {
  document.title = `${app} at ${site} · atoll`;
  let chosen = new URL(location.href).searchParams.get("object");
  let allEvents = false;
  const path = `/ui/api/sites/${encodeURIComponent(site)}/apps/${encodeURIComponent(app)}`;
  /** @type {import("./poll.js").Poll<AppObjects>} */
  const live = poll(() => path, refresh, refreshMilliseconds, callInTurn);
  const detail = objectDetail(site, draw, live.reload);

  function refresh() {
    detail.load(live.value?.objects?.find((o) => o.key === chosen));
    draw();
  }

  function draw() {
    const slash = () => h("span", { "aria-hidden": "true" }, "/");
    const report = live.value?.app;
    morph(root,
      h("nav", { class: "crumbs", "aria-label": "Where" },
        h("a", { href: "/ui/" }, "Fleet"), slash(), siteLink(site), slash(), appLink(app)),
      h("div", { class: "page-head" }, h("div", null, h("h1", { class: "title" }, app),
        report?.state ? h("p", { class: "head-line" }, h("span", { class: "quiet" }, "The site's last report:"),
          appStatus(report.stage || report.state), h("span", null, human(report.why || report.text))) : null)),
      content());
    if (live.value) drawn();
  }

  function content() {
    if (live.failure?.status === 404) {
      return empty("No such app at this site", `${site} does not have ${app}, or you may not see it.`, null);
    }
    if (!live.value) return pending(live.failure);
    const { unavailable, notes = [], objects: all = [], events = [], operates = false } = live.value;
    if (unavailable) return h("section", { class: "panel" }, empty("No live objects", human(unavailable), null));
    /** @type {Record<string, number>} */
    const counts = {};
    for (const o of all) counts[o.state] = (counts[o.state] ?? 0) + 1;
    const opened = (/** @type {LiveObject} */ o) => h("div", { class: "object-detail" }, detail.view(operates),
      h("h3", null, "Events"), eventList(events.filter((e) => e.object === o.key), []));
    return h("div", { class: "board", data: { key: "board" } },
      h("div", { class: "stack" }, live.failure ? errorBox(live.failure) : null,
        h("section", { class: "panel", "aria-label": "Objects", data: { key: "objects" } },
          h("header", null, h("h2", null, plural(all.length, "object")), tally(states, counts)),
          notes.map((note) => h("p", { class: "filter-note tone-away" }, note)),
          h("ul", { class: "objects" }, all.map((o) => row(o, o.path && o.key === chosen ? opened(o) : null))))),
      h("div", { class: "side" }, eventPanel(events, all, allEvents)));
  }

  root.onclick = (e) => {
    const button = pressed(e);
    detail.press(button);
    if (button.act === "more") { allEvents = true; draw(); }
    if (!button.object) return;
    chosen = chosen === button.object ? null : button.object;
    history.replaceState(null, "", location.pathname + (chosen ? `?${new URLSearchParams({ object: chosen })}` : ""));
    refresh();
    root.querySelector('.object[aria-expanded="true"]')?.scrollIntoView({ block: "nearest" });
  };
  draw();
  return { close() { live.close(); detail.close(); root.onclick = null; } };
}

/** @param {LiveObject} o @param {Element | null} opened */
function row(o, opened) {
  const about = [o.kind, !o.depth && o.namespace, o.created && lasting(o.created)].filter(Boolean).join(" · ");
  const button = o.path ? { type: "button", "aria-expanded": String(!!opened), data: { object: o.key } } : null;
  return h("li", { data: { key: o.key } },
    h(button ? "button" : "div", { class: "object", vars: { "--depth": String(Math.min(o.depth, 4)) }, ...button },
      h("span", { class: "object-name" }, h("b", null, o.name), h("span", { class: "quiet" }, about)),
      stateMark(states, o.state), h("span", { class: "quiet" }, o.detail)),
    opened);
}

/** @param {LiveEvent[]} events @param {LiveObject[]} all @param {boolean} whole */
function eventPanel(events, all, whole) {
  const warningsFirst = events.toSorted((a, b) => Number(!a.warning) - Number(!b.warning));
  const shown = whole ? warningsFirst : warningsFirst.slice(0, firstEvents);
  const more = h("button", { type: "button", class: "button", data: { act: "more" } }, `Show all ${events.length}`);
  return h("section", { class: "panel", "aria-label": "Events" },
    h("header", null, h("h2", null, "Events"), h("span", { class: "small quiet" }, "warnings first")),
    h("div", { class: "inside stack" }, eventList(shown, all), shown.length < events.length && more));
}

/** @param {LiveEvent[]} events @param {LiveObject[]} named the objects whose events say what they are about */
function eventList(events, named) {
  if (!events.length) return h("p", { class: "small quiet" }, "No recent events.");
  const names = new Map(named.map((o) => [o.key, `${o.kind} ${o.name}`]));
  return h("ul", { class: "object-events" }, events.map((e) => h("li", null,
    h("p", { class: "head-line" }, status(e.warning ? "failing" : "new", e.reason),
      h("span", { class: "quiet" }, ago(e.at), (e.count ?? 0) > 1 && ` · ${e.count} times`)),
    h("p", null, e.message), h("p", { class: "quiet" }, names.get(e.object)))));
}

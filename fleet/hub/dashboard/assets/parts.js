// Pieces that several pages show.

import { h, ring, icon } from "./dom.js";
import { count, healthWords, plural } from "./format.js";

export const status = (health, text) => h("span", { class: `status c-${health}` }, h("span", { class: `mark ${health}`, "aria-hidden": "true" }), text ?? healthWords[health] ?? health);

// State of an app at a site, in the colours of healths.
const appHealth = { healthy: "healthy", progressing: "changing", waiting: "changing", pending: "changing", staging: "changing", staged: "changing", held: "away", rolledBack: "back", degraded: "failing", failed: "failing" };
export const appStatus = (state) => status(appHealth[state] ?? "new", { rolledBack: "rolled back", held: "on hold" }[state] ?? state);

const stateHealth = { Waiting: "new", Running: "changing", Baking: "changing", AwaitingApproval: "away", Held: "away", Halted: "failing", Done: "healthy", Superseded: "new", Undone: "lost" };
const stateWords = { AwaitingApproval: "waits for approval", Held: "on hold", Halted: "halted", Superseded: "superseded", Running: "under way", Baking: "baking", Waiting: "waiting", Done: "done", Undone: "undone" };
export const rolloutStatus = (r) => status(stateHealth[r.state] ?? "new", stateWords[r.state] ?? r.state);
export const over = (r) => ["Done", "Superseded", "Undone"].includes(r.state);

// bar is one line of sites by how far they are. What it shows is in words for who cannot see it.
export const steps = [["healthy", "healthy"], ["changing", "changing"], ["rolledBack", "rolled back"], ["failed", "failing"], ["staged", "staged and waiting"], ["staging", "staging"], ["postponed", "postponed"], ["unreachable", "offline"], ["waiting", "waiting"]];
export function bar(counts, { thin = false } = {}) {
  // A superseded rollout counts only the sites that it reached. The others keep their share of the bar.
  const rest = steps.reduce((n, [k]) => n - (counts[k] ?? 0), counts.sites ?? 0);
  const parts = steps.filter(([k]) => counts[k]).map(([k, word]) => `${count(counts[k])} ${word}`).join(", ");
  const said = rest > 0 ? `${parts || "none"} of ${plural(counts.sites, "site")}` : parts || "no sites";
  return h("div", { class: `wave-bar${thin ? " thin" : ""}`, role: "img", "aria-label": said, title: said },
    steps.map(([k]) => (counts[k] ? h("span", { class: `step ${k}`, vars: { "flex-grow": String(counts[k]) } }) : null)),
    rest > 0 ? h("span", { class: "step waiting", vars: { "flex-grow": String(rest) } }) : null);
}

// share is a bar with its numbers, for rows of tables.
export const share = (counts) => h("div", { class: "share" }, bar(counts, { thin: true }), h("span", { class: "quiet nowrap" }, `${count(counts.healthy)} of ${count(counts.sites)}`));

export const legend = (counts) => h("ul", { class: "legend" }, steps.filter(([k]) => counts[k]).map(([k, word]) => h("li", { data: { key: k } },
  h("span", { class: `step ${k}`, "aria-hidden": "true" }), h("b", null, count(counts[k])), ` ${word}`)));

export const empty = (title, text, command) => h("div", { class: "empty" }, ring(), h("b", null, title), text ? h("p", null, text) : null, command ? h("pre", null, command) : null);

export const errorBox = (err) => h("div", { class: "error", role: "alert" }, h("div", null, err.message), err.remedy ? h("div", { class: "try" }, `Try: ${err.remedy}`) : null);

export const loading = () => h("p", { class: "quiet loading", "aria-busy": "true" }, "…");

// drawn notes when a page has first shown what it is about: how soon that is has a mark, as the grid has.
export function drawn() { if (!performance.getEntriesByName("atoll:drawn").length) performance.mark("atoll:drawn"); }

export const siteLink = (name) => h("a", { href: `/ui/sites/${encodeURIComponent(name)}` }, name);
export const rolloutLink = (name, text) => h("a", { href: `/ui/rollouts/${encodeURIComponent(name)}` }, text ?? name);
export const appLink = (name) => h("a", { href: `/ui/apps/${encodeURIComponent(name)}` }, name);
export const objectsLink = (site, app) => h("a", { href: `/ui/sites/${encodeURIComponent(site)}/apps/${encodeURIComponent(app)}`, "aria-label": `Objects of ${app} at ${site}` }, "Objects");
export { icon };

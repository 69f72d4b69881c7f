// Regions: the hubs under this one, and the sites of one region.

import { h, morph } from "./dom.js";
import { count, healthWords, healths, human, rank, when } from "./format.js";
import { causes, facts, head, pageSize, pending, pressed, sites, stateMark, table } from "./outcomes.js";
import { drawn, empty, errorBox, rolloutLink } from "./parts.js";
import { poll } from "./poll.js";

/**
 * @typedef {{name: string, order: number, state: string, url: string, version?: string, role?: string, heard?: string, sites: number,
 *   release?: string, problem?: string}} Region
 * @typedef {{names: string[], health: number[], label: (key: string, row: number) => string, value: (column: string, row: number) => string}} Fleet
 */

const regionLabel = "fleet.atoll.dev/region";
/** @type {import("./outcomes.js").States} */
const states = { Unknown: ["failing", "offline"], Troubled: ["short", "connected, with a problem"], Pending: ["new", "never connected"], Connected: ["healthy", "connected"] };
/** @type {import("./outcomes.js").States} */
const siteStates = Object.fromEntries(healths.toSorted((a, b) => rank[healths.indexOf(a)] - rank[healths.indexOf(b)])
  .map((name) => [name, [name, /** @type {Record<string, string>} */ (healthWords)[name]]]));

/** @param {Region} r */
const regionMark = (r) => stateMark(states, r.state === "Connected" && r.problem ? "Troubled" : r.state);
/** @param {Region} r */
const problem = (r) => [r.state === "Unknown" && r.heard ? `last report ${when(r.heard, null)}` : "", human(r.problem)].filter(Boolean).join("; ");

/** @param {HTMLElement} root */
export function regions(root) {
  document.title = "Regions · atoll";
  /** @type {import("./poll.js").Poll<{items: Region[]}>} */
  const list = poll(() => "/v1/regions", draw, 5000);

  function draw() {
    const title = h("h1", { class: "title" }, "Regions");
    if (!list.value) { morph(root, title, pending(list.failure)); return; }
    morph(root, title, list.failure ? errorBox(list.failure) : null, list.value.items.length
      ? h("section", { class: "panel" }, table(["Region", "State", "Rollout order", "Sites", "Release", "Problem"], list.value.items.map((r) => ({
        key: r.name,
        cells: [h("a", { href: `/ui/regions/${encodeURIComponent(r.name)}` }, r.name), regionMark(r), String(r.order), count(r.sites), r.release ? rolloutLink(r.release, null) : "", problem(r)],
      }))))
      : empty("No regions", "A region is a hub under this one. It serves its own sites, and gets its releases from here.", "atoll fleet hub add europe"));
    drawn();
  }

  draw();
  return { close: list.close };
}

/** @param {HTMLElement} root @param {{fleet: Fleet}} app @param {{name: string}} params */
export function region(root, { fleet }, { name }) {
  document.title = `${name} · atoll`;
  let shown = pageSize;
  /** @type {import("./poll.js").Poll<{items: Region[]}>} */
  const list = poll(() => "/v1/regions", draw);

  function draw() {
    const r = list.value?.items.find((x) => x.name === name);
    if (!r) { morph(root, list.value ? empty("No such region", `This hub has no region ${name}.`, null) : pending(list.failure)); return; }
    const outcomes = fleet.names.flatMap((site, i) => (fleet.label(regionLabel, i) === name ? [{ site, state: healths[fleet.health[i]], cause: fleet.value("cause", i) }] : []));
    morph(root, list.failure ? errorBox(list.failure) : null,
      head({ list: "Regions", href: "/ui/regions", name, line: [regionMark(r)] }),
      problem(r) ? h("p", { class: "message" }, problem(r)) : null,
      h("div", { class: "board", data: { key: "board" } },
        h("div", { class: "stack" }, causes("Problems", outcomes.filter((o) => o.cause && o.state !== "changing")), sites(siteStates, outcomes, shown)),
        h("div", { class: "side" }, facts([
          ["Release", r.release && rolloutLink(r.release, null)], ["Rollout order", String(r.order)], ["Version", r.version], ["Highest role", r.role],
          ["Own dashboard", r.url.startsWith("https://") ? h("a", { href: `${r.url}/ui/`, rel: "noopener" }, r.url) : r.url],
          ["Holds", "A hold of a rollout here also applies in the region. Its runs and host updates are on its own dashboard."],
        ]))));
    drawn();
  }

  root.onclick = (e) => { if (pressed(e).act === "more") { shown += pageSize; draw(); } };
  draw();
  return { update: (/** @type {string} */ what) => what === "all" && draw(), close: () => { list.close(); root.onclick = null; } };
}

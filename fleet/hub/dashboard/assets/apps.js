// Apps: the list, and which version of one is where.

import { call } from "./api.js";
import { h, morph } from "./dom.js";
import { imageTags } from "./failures.js";
import { count, plural, short } from "./format.js";
import { appLink, appStatus, drawn, empty, errorBox, loading, objectsLink, rolloutLink, share, siteLink, bar } from "./parts.js";
import { byTeam } from "./teams.js";

const step = 200;

export function apps(root, app) {
  document.title = "Apps · atoll";
  function draw() {
    const board = app.board;
    if (!board) { morph(root, loading()); return; }
    const teams = byTeam(board.apps);
    morph(root, h("h1", { class: "title" }, "Apps"), teams.filter, board.apps.length
      ? h("section", { class: "panel scroll" }, h("table", { class: "rows" }, h("thead", null, h("tr", null, ["App", ...teams.heading, "Engine", "Newest release", "Healthy", "Failing"].map((t) => h("th", { scope: "col", class: t === "Failing" ? "num" : null }, t)))), h("tbody", null, teams.items.map((a) => h("tr", { data: { key: a.name } },
        h("td", null, appLink(a.name)), teams.cell(a), h("td", { class: "quiet" }, a.engine ?? ""), h("td", null, a.release ? rolloutLink(a.release) : ""), h("td", { class: "bar-cell wide" }, share(asCounts(a))), h("td", { class: `num${a.failed ? " tone-bad" : " quiet"}` }, count(a.failed)))))))
      : empty("No apps yet", `A directory with app.yaml in ${app.me?.teamOnly ? "your team's" : "the fleet's"} repository is an app.`));
  }
  draw();
  return { update: (what) => what !== "sites" && draw() };
}

const asCounts = (a) => ({ sites: a.total, healthy: a.ready, changing: a.pending, failed: a.failed });

export function oneApp(root, app, { name }) {
  document.title = `${name} · atoll`;
  let detail = null;
  let failed = null;
  let version = -2; // chosen; -2 is all
  let text = "";
  let shown = step;
  let timer = 0;

  async function load() {
    try { detail = await call(`/ui/api/apps/${encodeURIComponent(name)}`); failed = null; } catch (err) { failed = err; }
    draw();
  }
  // soon gathers changes: a release that goes out changes an app's numbers all the time.
  function soon() { if (!timer) timer = setTimeout(() => { timer = 0; load(); }, 2000); }

  function draw() {
    if (failed && !detail) { morph(root, failed.status === 404 ? empty("No such app", `There is no app ${name}.`) : errorBox(failed)); return; }
    if (!detail) { morph(root, loading()); return; }
    drawn();
    const d = detail;
    const rows = d.sites.map((_, i) => i).filter((i) => (version === -2 || d.version[i] === version) && (!text || d.sites[i].toLowerCase().includes(text)));
    const value = (c, i) => (c.of[i] >= 0 ? c.values[c.of[i]] : "");
    const order = { failed: 0, degraded: 0, rolledBack: 0, held: 1, pending: 2, waiting: 2, progressing: 2 };
    rows.sort((a, b) => (order[value(d.state, a)] ?? 3) - (order[value(d.state, b)] ?? 3));
    const none = d.version.filter((v) => v < 0).length;
    morph(root,
      h("nav", { class: "crumbs", "aria-label": "Where" }, h("a", { href: "/ui/apps" }, "Apps"), h("span", { "aria-hidden": "true" }, "/"), h("span", null, name)),
      h("div", { class: "page-head" }, h("div", null, h("h1", { class: "title" }, name), h("p", { class: "head-line quiet" }, [d.team && `team ${d.team}`, d.engine, d.path, plural(d.total, "site")].filter(Boolean).join(" · ")))),
      h("div", { class: "board" }, h("div", { class: "stack" },
        h("section", { class: "panel", "aria-label": "Versions" }, h("header", null, h("h2", null, "Versions")), d.versions.length
          ? h("ul", { class: "versions" }, d.versions.map((v, i) => h("li", { data: { key: v.bundle } }, h("button", { type: "button", class: "version", data: { version: String(i) }, "aria-pressed": String(version === i) },
            h("span", { class: "version-name" }, h("b", null, v.releases[0] ?? "an older release"), imageTags(v.images), h("span", { class: "mono quiet" }, short(v.bundle)), v.releases.length > 1 ? h("span", { class: "small quiet" }, `the same in ${plural(v.releases.length - 1, "other release")}`) : null),
            h("span", { class: "version-count" }, count(v.sites)), bar({ healthy: v.states.healthy ?? 0, rolledBack: v.states.rolledBack ?? 0, failed: (v.states.failed ?? 0) + (v.states.degraded ?? 0), changing: v.sites - (v.states.healthy ?? 0) - (v.states.failed ?? 0) - (v.states.degraded ?? 0) - (v.states.rolledBack ?? 0) }, { thin: true }))))) 
          : empty("Not running yet", "No site reports running this app."), none ? h("p", { class: "inside small quiet" }, `Assigned to ${plural(none, "more site")}, but not applied there yet.`) : null),
        h("section", { class: "panel", "aria-label": "Where it is" }, h("header", null, h("h2", null, version === -2 ? "Sites" : `Sites at ${d.versions[version]?.releases[0] ?? short(d.versions[version]?.bundle)}`), h("input", { class: "field narrow", id: "filter", type: "search", placeholder: "Name", "aria-label": "Filter sites by name", value: text })),
          rows.length ? h("div", { class: "scroll" }, h("table", { class: "rows" }, h("thead", null, h("tr", null, ["Site", "State", "Version", "Why"].map((t) => h("th", { scope: "col" }, t)), h("th", { scope: "col" }, h("span", { class: "unseen" }, "Objects")))), h("tbody", null, rows.slice(0, shown).map((i) => h("tr", { data: { key: d.sites[i] } },
            h("td", null, siteLink(d.sites[i])), h("td", null, appStatus(value(d.state, i))), h("td", { class: "nowrap" }, d.version[i] >= 0 ? d.versions[d.version[i]].releases[0] ?? short(d.versions[d.version[i]].bundle) : "–"), h("td", { class: "why" }, value(d.text, i)),
            h("td", { class: "nowrap num" }, objectsLink(d.sites[i], name)))))),
          rows.length > shown ? h("p", { class: "inside" }, h("button", { type: "button", class: "button", data: { act: "more" } }, `Show ${Math.min(step, rows.length - shown)} more of ${count(rows.length - shown)}`)) : null) : h("div", { class: "inside quiet" }, "No site matches."))),
      h("div", { class: "side" }, h("section", { class: "panel", "aria-label": "Problems" }, h("header", null, h("h2", null, "What sites report")), d.problems?.length ? h("ol", { class: "causes" }, d.problems.map((p) => h("li", null, h("div", { class: "cause" }, h("span", { class: "cause-text" }, p.message), h("span", { class: "cause-count c-failing" }, count(p.sites)), p.example ? h("span", { class: "small quiet" }, "such as ", siteLink(p.example)) : null)))) : h("div", { class: "inside quiet" }, "No site reports a problem.")))));
  }

  root.onclick = (e) => {
    const b = e.target.closest("button");
    if (b?.dataset.version !== undefined) { const v = Number(b.dataset.version); version = version === v ? -2 : v; shown = step; draw(); }
    if (b?.dataset.act === "more") { shown += step; draw(); }
  };
  root.oninput = (e) => { if (e.target.id === "filter") { text = e.target.value.toLowerCase(); shown = step; draw(); } };
  draw();
  load();
  return { update: soon, get search() { return root.querySelector("#filter"); }, close: () => { clearTimeout(timer); root.onclick = root.oninput = null; } };
}

// The first page: a sentence, all sites, what is on its way, what is wrong.

import { h, morph, ring } from "./dom.js";
import { ago, count, healths, healthWords, percent, plural, rank, span } from "./format.js";
import { Grid, painter, swatch } from "./grid.js";
import { bar, empty, over, rolloutLink, rolloutStatus, siteLink, status } from "./parts.js";
import { imageSearch } from "./imagesearch.js";
import { arranged, group, has, read, select, tally, toggle, write } from "./query.js";
import { orderOf, sorted } from "./sort.js";

const mostCauses = 8;
const mostValues = 14;
const tableStep = 200;

export function overview(root, app) {
  const { fleet } = app;
  const url = new URL(location.href);
  const view = { q: url.searchParams.get("q") ?? "", by: url.searchParams.get("group") ?? "", colour: url.searchParams.get("colour") ?? "health", table: url.searchParams.get("view") === "table", shown: tableStep };

  const grid = new Grid({
    onOpen: (row, e) => app.go(`/ui/sites/${encodeURIComponent(fleet.names[row])}`, e),
    onPick: (row) => { const p = paint(); const { term } = p.looks[p.of(row)]; set({ q: term && !has(view.q, term) ? toggle(view.q, term) : view.q, table: true }); },
    describe: (row) => describe(fleet, row),
  });
  const sentence = h("h1", { class: "sentence" });
  const news = h("p", { class: "news" });
  const part = h("p", { class: "quiet" });
  const input = h("input", { class: "field", id: "filter", type: "search", autocomplete: "off", spellcheck: "false", placeholder: "Name, region=south, is:offline, image:pos …", "aria-label": "Filter sites", value: view.q, "aria-describedby": "shown filter-note" });
  const note = h("p", { class: "filter-note", id: "filter-note", role: "status" });
  const images = imageSearch(() => filter());
  const tools = h("div", { class: "tools" });
  const shown = h("p", { class: "shown", id: "shown", role: "status" });
  const facets = h("div", { class: "facets" });
  const legendBox = h("div", { class: "legend-box" });
  const gridArea = h("div", { class: "grid-area" });
  const table = h("div", { class: "scroll" });
  const rollouts = h("section", { class: "panel", "aria-label": "Rollouts" });
  const trouble = h("section", { class: "panel", "aria-label": "Problems" });
  const hero = h("div", { class: "hero" }, sentence, news, part);
  grid.watch.observe(hero); // what stands above the grid decides how much room there is
  const search = h("label", { class: "search" }, input, h("kbd", { "aria-hidden": "true" }, "/"));
  gridArea.append(grid.element, table);
  root.replaceChildren(
    hero,
    h("div", { class: "board overview" },
      h("section", { class: "panel sites", "aria-label": "Sites" }, h("div", { class: "tool-row" }, search, tools), note, facets, h("div", { class: "inside" }, h("div", { class: "grid-head" }, shown, legendBox), gridArea)),
      h("div", { class: "side" }, rollouts, trouble)));

  let rows = new Int32Array(0);
  let terms = [];
  let blocked = false; // the filter has no result: it cannot be read, or waits for the hub
  let drawn = false;

  // remember keeps what is shown in the address, so that it can be sent to somebody.
  function remember() {
    const to = new URL(location.href);
    for (const [key, value, none] of [["q", view.q, ""], ["group", view.by, ""], ["colour", view.colour, "health"], ["view", view.table ? "table" : "", ""]]) {
      if (value === none) to.searchParams.delete(key); else to.searchParams.set(key, value);
    }
    history.replaceState(history.state, "", to);
  }

  function room() {
    const top = gridArea.getBoundingClientRect().top + scrollY;
    const below = 2.5 * parseFloat(getComputedStyle(document.documentElement).fontSize);
    return Math.max(300, innerHeight - Math.min(top, innerHeight * 0.55) - below);
  }

  // filter does everything that a key press in the filter needs, at once.
  function filter() {
    const began = performance.now();
    const query = read(view.q, fleet);
    terms = query.terms;
    const search = images.want(terms.filter((t) => t.kind === "image").map((t) => t.value));
    const problem = query.error ? `The filter cannot be read. ${query.error.message}` : search.problem;
    blocked = !!problem || search.waiting;
    rows = blocked ? new Int32Array(0) : select(fleet, terms, images.sitesWith);
    morph(note, problem || (search.waiting ? "Searching the sites' images …" : hint(fleet, terms)));
    note.classList.toggle("tone-bad", !!problem);
    input.setAttribute("aria-invalid", String(!!query.error));
    const look = paint();
    const groups = group(fleet, rows, view.by).map((g) => {
      const inOrder = arranged(g.rows, look.of, look.looks.length);
      const quiet = inOrder.findIndex((i) => !look.looks[look.of(i)].loud);
      return { name: groupName(view.by, g), rows: inOrder, loud: quiet < 0 ? inOrder.length : quiet };
    });
    grid.canvas.hidden = view.table;
    if (!view.table) grid.show({ fleet, groups, headed: view.by !== "", paint: look, height: room });
    performance.measure("atoll:filter", { start: began });
    if (!drawn && fleet.loaded) { drawn = true; performance.mark("atoll:grid"); }
    const all = fleet.names.length;
    shown.textContent = blocked ? "" : rows.length === all ? plural(all, "site") : `${count(rows.length)} of ${plural(all, "site")}`;
    legends(look);
    drawFacets();
    drawTrouble();
    drawTable();
  }

  const paint = () => painter(fleet, view.colour, (app.board?.releases ?? []).map((r) => r.name));

  function legends(p) {
    const counts = new Map();
    for (const i of rows) { const look = p.of(i); counts.set(look, (counts.get(look) ?? 0) + 1); }
    const theme = document.documentElement.dataset.theme ?? "";
    morph(legendBox, h("ul", { class: "legend" }, p.looks.map((look, i) => {
      const chosen = !!look.term && has(view.q, look.term);
      if (!counts.get(i) && !chosen) return null;
      const inner = [swatch(look), h("b", null, count(counts.get(i) ?? 0)), ` ${look.label}`];
      const key = `${theme}-${look.colour}-${look.label}`;
      return h("li", { data: { key } }, look.term ? h("button", { type: "button", data: { term: JSON.stringify(look.term) }, "aria-pressed": String(chosen) }, inner) : inner);
    })));
  }

  function drawFacets() {
    const lists = [];
    for (const [key, column] of fleet.labels) {
      // Counted without this label's own term, so that the other values stay to be chosen.
      const others = terms.filter((t) => !(t.kind === "label" && t.key === key));
      const counted = tally(column.of, column.values.length, blocked || others.length === terms.length ? rows : select(fleet, others, images.sitesWith));
      const values = column.values.map((value, i) => [value, counted[i + 1]]).filter(([, n]) => n).sort((a, b) => b[1] - a[1]);
      if (values.length < 1 || values.length > 60) continue;
      lists.push(h("div", { class: "facet", data: { key } }, h("span", { class: "facet-name" }, key),
        values.slice(0, mostValues).map(([value, n]) => h("button", { type: "button", class: "chip", data: { key: value, term: JSON.stringify({ kind: "label", key, value }) }, "aria-pressed": String(has(view.q, { kind: "label", key, value })) }, value || "(empty)", h("span", null, count(n)))),
        values.length > mostValues ? h("span", { class: "quiet small" }, `and ${values.length - mostValues} more`) : null));
    }
    morph(facets, lists.slice(0, 5));
    facets.hidden = !lists.length;
  }

  function drawTools() {
    const colours = [["health", "Health"], ["release", "Release"], ["seen", "Last seen"]];
    const keys = [...fleet.labels.keys()].filter((k) => fleet.labels.get(k).values.length <= 200);
    morph(tools,
      h("div", { class: "segments", role: "group", "aria-label": "Colour by" }, colours.map(([value, text]) => h("button", { type: "button", data: { colour: value }, "aria-pressed": String(view.colour === value) }, text))),
      h("select", { class: "field", data: { by: "" }, "aria-label": "Groups" },
        [["", "No grouping"], ["health", "By health"], ["current", "By release"], ["cause", "By cause"], ...keys.map((k) => [k, `By ${k}`])].map(([value, text]) => h("option", { value, selected: value === view.by }, text))),
      h("div", { class: "segments", role: "group", "aria-label": "View" }, [["", "Grid"], ["table", "Table"]].map(([value, text]) => h("button", { type: "button", data: { view: value || "grid" }, "aria-pressed": String(view.table === (value === "table")) }, text))));
  }

  function drawTable() {
    table.hidden = !view.table && fleet.loaded && fleet.names.length > 0;
    root.querySelector(".overview").toggleAttribute("data-bare", fleet.loaded && !fleet.names.length);
    if (!fleet.loaded) { table.hidden = true; return; }
    if (!fleet.names.length) {
      morph(table, app.me?.teamOnly ? empty("No sites yet", "The platform team chooses your team's sites.") : empty("No sites yet", "Add one, and run the printed command on each of its nodes. The site then appears here.", "atoll fleet site add store-0421 --label region=south"));
      return;
    }
    if (blocked) { morph(table); return; }
    if (!rows.length) {
      table.hidden = false;
      morph(table, h("div", { class: "empty" }, ring(), h("b", null, "No site matches"), h("p", null, "Remove a term from the filter."), h("button", { type: "button", class: "button", data: { act: "clear" } }, "Show all sites")));
      return;
    }
    if (!view.table) { morph(table); return; }
    const keys = [...fleet.labels.keys()].slice(0, 3);
    const columns = new Map([
      ["Site", (i) => fleet.names[i]], ["Status", (i) => rank[fleet.health[i]]], ["Release", (i) => (fleet.value("current", i) ? release(fleet, i) : null)],
      ...keys.map((k) => [k, (i) => fleet.label(k, i) || null]), ["Since", (i) => (fleet.since[i] > 0 ? fleet.since[i] : null)], ["Cause", (i) => fleet.value("cause", i) || null],
    ]);
    const chosen = orderOf("Site");
    let order = [...rows].sort((a, b) => rank[fleet.health[a]] - rank[fleet.health[b]] || a - b);
    if (columns.has(chosen?.column)) order = sorted(order, order.map(columns.get(chosen.column)), chosen.descending);
    morph(table, h("table", { class: "rows cards site-table", data: { paged: "" } }, h("caption", { class: "unseen" }, "Sites"), h("thead", null, h("tr", null, ["Site", "Status", "Release", ...keys, "Since", "Cause"].map((t) => h("th", { scope: "col" }, t)))),
      h("tbody", null, order.slice(0, view.shown).map((i) => h("tr", { data: { key: fleet.names[i] } },
        h("td", null, siteLink(fleet.names[i])), h("td", null, status(healths[fleet.health[i]])), h("td", { class: "mono nowrap" }, release(fleet, i)),
        keys.map((k) => h("td", null, fleet.label(k, i))), h("td", { class: "nowrap" }, fleet.since[i] > 0 ? ago(fleet.since[i] * 1000) : "never"), h("td", null, fleet.value("cause", i)))))),
    order.length > view.shown ? h("p", { class: "inside" }, h("button", { type: "button", class: "button", data: { act: "more" } }, `Show ${Math.min(tableStep, order.length - view.shown)} more of ${count(order.length - view.shown)}`)) : null);
  }

  function drawTrouble() {
    const counted = tally(fleet.cause.of, fleet.cause.values.length, rows);
    const bad = new Map();
    for (const i of rows) { const c = fleet.cause.of[i]; if (c >= 0 && !bad.has(c)) bad.set(c, i); }
    const causes = [...bad.keys()].map((c) => ({ text: fleet.cause.values[c], sites: counted[c + 1], example: bad.get(c) })).sort((a, b) => b.sites - a.sites);
    const most = causes[0]?.sites ?? 1;
    morph(trouble, h("header", null, h("h2", null, "Problems by cause"), causes.length ? h("span", { class: "quiet small" }, plural(causes.length, "cause")) : null),
      causes.length
        ? h("ol", { class: "causes" }, causes.slice(0, mostCauses).map((c) => {
          const term = { kind: "cause", value: c.text };
          return h("li", { data: { key: c.text } }, h("button", { type: "button", class: "cause", data: { term: JSON.stringify(term) }, "aria-pressed": String(has(view.q, term)) },
            h("span", { class: "cause-text" }, c.text), h("span", { class: `cause-count c-${healths[fleet.health[c.example]]}` }, count(c.sites), h("span", { class: "unseen" }, " sites")),
            h("span", { class: `cause-bar c-${healths[fleet.health[c.example]]}`, "aria-hidden": "true", vars: { width: `${Math.max(2, (100 * c.sites) / most)}%` } })));
        }))
        : h("div", { class: "calm" }, ring(), h("p", null, !fleet.loaded ? "…" : rows.length ? "These sites report no failure." : "No sites to show.")),
      causes.length > mostCauses ? h("p", { class: "inside small quiet" }, `${plural(causes.length - mostCauses, "more cause")}. Group by cause to see all.`) : null);
  }

  function drawBoard() {
    const board = app.board;
    if (!board) { morph(sentence, h("span", { class: "quiet" }, "…")); return; }
    const toned = (parts) => parts.map((p) => (p.tone ? h("span", { class: `tone-${p.tone}` }, p.text) : p.text));
    morph(sentence, toned(board.sentence));
    morph(news, toned(board.news));
    news.hidden = !board.news.length;
    const failing = board.totals.byHealth[healths.indexOf("failing")];
    document.title = `${failing ? `${count(failing)} failing` : "Fleet"} · atoll`;
    part.textContent = board.part ? app.me?.teamOnly ? "You see your team's sites, and only your team's apps there." : "You see only the sites that you have access to. Rollouts count all sites." : "";
    part.hidden = !board.part;
    const current = board.rollouts.filter((r) => !over(r));
    const list = current.length ? current.slice(0, 4) : board.rollouts.slice(0, 2);
    morph(rollouts, h("header", null, h("h2", null, current.length ? "In progress" : "Last rollouts"), h("a", { class: "small", href: "/ui/rollouts" }, "All rollouts")),
      list.length
        ? h("ul", { class: "lanes" }, list.map((r) => lane(r, board)))
        : h("div", { class: "calm" }, ring(), h("p", null, "Nothing has been released yet.")));
  }

  function draw() { drawBoard(); drawTools(); filter(); }

  function set(change) {
    Object.assign(view, change);
    view.shown = change.shown ?? tableStep;
    if (document.activeElement !== input) input.value = view.q;
    remember();
    drawTools();
    filter();
  }

  root.onclick = (e) => {
    const button = e.target.closest("button");
    if (!button) return;
    const { term, colour, view: shape, act } = button.dataset;
    if (term) { input.value = toggle(view.q, JSON.parse(term)); set({ q: input.value }); }
    if (colour) set({ colour });
    if (shape) set({ table: shape === "table" });
    if (act === "clear") { input.value = ""; set({ q: "" }); }
    if (act === "more") set({ shown: view.shown + tableStep });
  };
  root.onchange = (e) => { if (e.target.dataset.by !== undefined) set({ by: e.target.value }); };
  table.addEventListener("atoll:sort", drawTable);
  input.addEventListener("input", () => set({ q: input.value }));
  input.addEventListener("keydown", (e) => {
    if (e.key === "Escape") { e.stopPropagation(); if (input.value) { input.value = ""; set({ q: "" }); } else input.blur(); }
    if (e.key === "Enter") { if (rows.length === 1) app.go(`/ui/sites/${encodeURIComponent(fleet.names[rows[0]])}`, e); else { grid.canvas.focus(); grid.key(new KeyboardEvent("keydown", { key: "ArrowRight" })); } }
    if (e.key === "ArrowDown") { e.preventDefault(); grid.canvas.focus(); grid.key(new KeyboardEvent("keydown", { key: "ArrowRight" })); }
  });
  draw();
  return { update: (what) => (what === "board" ? drawBoard() : what === "sites" ? (drawTools(), filter()) : draw()), search: input, close: () => { grid.close(); images.close(); root.onclick = root.onchange = null; } };
}

const groupName = (by, g) => (g.none ? (by === "cause" ? "no problem" : by === "current" ? "no release yet" : `no ${by}`) : by === "health" ? healthWords[g.name] : g.name || "(empty)");

// hint explains a valid filter that may not mean what the user thinks.
function hint(fleet, terms) {
  const unknown = terms.find((t) => t.kind === "label" && !fleet.labels.has(t.key));
  if (unknown && fleet.loaded) return `No site has the label “${unknown.key}”.`;
  const word = terms.find((t) => t.kind === "label" && t.bare);
  return word ? `These sites have the label “${word.key}”. To search names, put the word in quotation marks.` : "";
}

function release(fleet, i) {
  const now = fleet.value("current", i);
  const then = fleet.value("desired", i);
  return now === then || !then ? now || "–" : `${now || "–"} → ${then}`;
}

function describe(fleet, i) {
  const lines = [h("b", null, fleet.names[i]), status(healths[fleet.health[i]])];
  const cause = fleet.value("cause", i);
  if (cause) lines.push(h("span", { class: "note-why" }, cause));
  lines.push(h("span", null, release(fleet, i)));
  if (!(fleet.flags[i] & 1) && fleet.since[i] > 0) lines.push(h("span", null, `last seen ${span(Date.now() / 1000 - fleet.since[i])} ago`));
  const labels = fleet.labelsOf(i).map(([k, v]) => `${k}=${v}`).join("  ");
  if (labels) lines.push(h("span", { class: "note-labels" }, labels));
  return lines;
}

function lane(r, board) {
  const commit = board.releases.find((x) => x.name === r.release);
  const done = percent(r.totals.healthy, r.totals.sites);
  return h("li", { data: { key: r.name } },
    h("div", { class: "lane-head" }, rolloutLink(r.name, r.name), rolloutStatus(r)),
    commit ? h("p", { class: "lane-title", title: commit.title }, commit.title || commit.commit.slice(0, 12)) : null,
    bar(r.totals),
    h("p", { class: "lane-foot" }, h("span", null, r.waves.length > 1 ? `wave ${Math.min(r.wave + 1, r.waves.length)} of ${r.waves.length}` : plural(r.totals.sites, "site")), h("span", null, `${done}%`)));
}

export const filterOf = (terms) => `/ui/?q=${encodeURIComponent(write(terms))}`;

// The shell: who is signed in, which page is shown, and what the hub sends.

import { alerts } from "./alerts.js";
import { call, follow, setCSRF } from "./api.js";
import { apps, oneApp } from "./apps.js";
import { audit } from "./audit.js";
import { availability } from "./availability.js";
import { keys, toast } from "./dialog.js";
import { h, icon, ring } from "./dom.js";
import { enrolment } from "./enrolment.js";
import { hostUpdate, hostUpdates } from "./hostupdates.js";
import { navigation, showAlertCount, wallAlerts } from "./navigation.js";
import { objects } from "./objects.js";
import { overview } from "./overview.js";
import { errorBox } from "./parts.js";
import { region, regions } from "./regions.js";
import { rollout, rollouts } from "./rollouts.js";
import { run, runs } from "./runs.js";
import { signin } from "./signin.js";
import { site } from "./site.js";
import { sources } from "./sources.js";
import { callbackPath, finishSSO, terminal } from "./sso.js";
import { Fleet } from "./store.js";

const shell = document.getElementById("shell");
const routes = [
  [/^\/ui\/$/, overview, "fleet"], [/^\/ui\/rollouts$/, rollouts, "rollouts"], [/^\/ui\/rollouts\/([^/]+)$/, rollout, "rollouts"],
  [/^\/ui\/sites\/([^/]+)$/, site, "fleet"], [/^\/ui\/apps$/, apps, "apps"], [/^\/ui\/apps\/([^/]+)$/, oneApp, "apps"],
  [/^\/ui\/alerts$/, alerts, "alerts"], [/^\/ui\/terminal$/, terminal, ""],
  [/^\/ui\/audit$/, audit, "audit"], [/^\/ui\/enrolment$/, enrolment, "enrolment"],
  [/^\/ui\/runs$/, runs, "runs"], [/^\/ui\/runs\/([^/]+)$/, run, "runs"],
  [/^\/ui\/host-updates$/, hostUpdates, "host-updates"], [/^\/ui\/host-updates\/([^/]+)$/, hostUpdate, "host-updates"],
  [/^\/ui\/regions$/, regions, "regions"], [/^\/ui\/regions\/([^/]+)$/, region, "regions"],
  [/^\/ui\/availability$/, availability, "availability"], [/^\/ui\/sources$/, sources, "sources"],
  [/^\/ui\/sites\/([^/]+)\/apps\/([^/]+)$/, objects, "fleet"],
];

const app = { fleet: new Fleet(), board: null, me: null, go };
let main = null;
let page = null;
let stream = null;
let lineState = null;
let loading = null;
let missed = []; // what came while the fleet was being fetched
let problem = null; // why the fleet is not there yet

function go(path, e) {
  if (e && (e.ctrlKey || e.metaKey || e.shiftKey)) { open(path, "_blank", "noopener"); return; }
  history.pushState(null, "", path);
  route(true);
}

function route(fresh) {
  page?.close?.();
  page = null;
  const path = location.pathname;
  hang();
  const found = routes.find(([pattern]) => pattern.test(path));
  for (const a of document.querySelectorAll(".pages a")) { if (found && a.dataset.page === found[2]) a.setAttribute("aria-current", "page"); else a.removeAttribute("aria-current"); }
  main.replaceChildren();
  if (!found) { main.replaceChildren(h("p", null, "There is no such page.")); return; }
  const [pattern, show, section] = found;
  if (app.me.teamOnly && !["fleet", "rollouts", "apps", "alerts", "sources", ""].includes(section)) { main.replaceChildren(h("p", null, "This page is for the platform team.")); return; }
  const [name = "", child = ""] = pattern.exec(path).slice(1).map(decodeURIComponent);
  page = show(main, app, { name, child });
  if (fresh) { scrollTo(0, 0); main.focus({ preventScroll: true }); }
}

function frame() {
  main = h("main", { id: "main", tabindex: -1 });
  lineState = h("span", { class: "line-state", role: "status", data: { state: "connecting" } }, h("span", null, "connecting"));
  shell.replaceChildren(
    h("header", { class: "bar" }, h("a", { class: "brand", href: "/ui/", "aria-label": "atoll, to the fleet" }, ring(), "atoll"),
      navigation(app.me),
      h("div", { class: "bar-end" }, lineState, h("span", { class: "who small quiet" }, [app.me.name, app.me.role, app.me.teams].filter(Boolean).join(" · ")),
        h("button", { class: "icon-button wide-only", type: "button", "aria-label": "For the wall", title: "Wall view (w)", on: { click: wall } }, icon("wall")),
        h("button", { class: "icon-button wide-only", type: "button", "aria-label": "Keys", title: "Keys (?)", on: { click: keys } }, icon("keys")), h("button", { class: "icon-button", type: "button", "aria-label": "Light or dark", title: "Light or dark (t)", on: { click: theme } }, icon("theme")),
        h("button", { class: "icon-button", type: "button", "aria-label": "Sign out", title: "Sign out", data: { act: "sign-out" }, on: { click: signOut } }, icon("out")))), wallAlerts(), main);
}

// On a wall the fleet is shown without controls, as large as it can be. It is in the address, so that a screen can start with it.
const hung = () => location.pathname === "/ui/" && new URL(location.href).searchParams.has("wall");
const hang = () => document.documentElement.toggleAttribute("data-wall", hung());

function wall() {
  const to = new URL(location.pathname === "/ui/" ? location.href : "/ui/", location.origin);
  if (hung()) to.searchParams.delete("wall"); else to.searchParams.set("wall", "");
  go(to.pathname + to.search);
}

function theme() {
  const root = document.documentElement;
  const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = dark ? "light" : "dark";
  try { localStorage.setItem("atoll-theme", root.dataset.theme); } catch { /* it holds for this page */ }
  page?.update?.("theme");
}

// Only the hub can end the session, because scripts cannot delete its cookie. Until it has, the page must not pretend.
async function signOut() {
  stop();
  try {
    await call("/ui/logout", { method: "POST", signal: AbortSignal.timeout(10000) });
  } catch (err) {
    if (err.status !== 401) { stillSignedIn(err); return; }
  }
  show(null);
}

function stillSignedIn(err) {
  app.me = null;
  shell.replaceChildren(h("main", { id: "main" }, h("h1", { class: "title" }, "You are still signed in"),
    errorBox({ message: `The hub has not ended your session. ${err.message}`, remedy: "Try again. Before you leave this computer, delete this site's cookies in the browser." }),
    h("p", null, h("button", { class: "button main", type: "button", data: { act: "sign-out" }, on: { click: signOut } }, "Sign out"))));
}

function stop() {
  stream?.close();
  stream = null;
  page?.close?.();
  page = null;
}

// load fetches the whole fleet, and takes up what was sent meanwhile.
function load() {
  loading ??= (async () => {
    try {
      const columns = await call("/ui/api/sites");
      app.fleet.load(columns);
      problem?.remove();
      const late = missed;
      missed = [];
      for (const d of late) if (d.seq > app.fleet.seq && !d.again) app.fleet.apply(d);
      page?.update?.("all");
      return true;
    } catch (err) {
      if (err.status !== 401 && app.me) { setTimeout(load, 2000); if (!app.fleet.loaded) { problem?.remove(); main.prepend(problem = errorBox(err)); } }
      return false;
    } finally { loading = null; }
  })();
  return loading;
}

function showBoard(board) {
  app.board = board;
  showAlertCount(board.alerts);
  page?.update?.("board");
}

function event(name, data) {
  if (name === "open" || name === "lost") {
    const on = name === "open";
    lineState.dataset.state = on ? "on" : "off";
    lineState.firstChild.textContent = on ? "live" : "no connection to the hub";
    look();
    return;
  }
  if (name === "bye") { show(null, true); return; }
  if (name === "board") { showBoard({ ...app.board, ...data }); return; }
  if (loading) { missed.push(data); if (data.again) return; return; }
  if (!app.fleet.loaded || !app.fleet.apply(data)) { load(); return; }
  page?.update?.("sites", new Set([...(data.sites ?? []).map((s) => s[0]), ...(data.gone ?? [])]));
}

// look asks whether the session is still good, which also keeps it from ending while a page is open. Pages of another version of the hub may not understand it.
const look = () => call("/ui/api/session").then((me) => { if (!app.me) return; if (!me) show(null, true); else if (me.version !== app.me.version) location.reload(); }, () => {});
setInterval(() => { if (app.me) look(); }, 12 * 3600 * 1000);

async function show(me, over, failure) {
  stop();
  app.me = me;
  app.board = null;
  app.fleet.reset();
  if (!me) { setCSRF(""); signin(shell, { over, failure, onDone: show }); return; }
  setCSRF(me.csrf);
  frame();
  route();
  call("/ui/api/board").then((board) => { if (app.me === me && !app.board) showBoard(board); }, () => {}); // the stream brings it too
  if (await load()) stream = follow(app.fleet.position, event);
  else if (app.me) setTimeout(async function again() { if (!stream && app.me === me) { if (await load()) stream = follow(app.fleet.position, event); else setTimeout(again, 2000); } }, 2000);
}

addEventListener("atoll:signed-out", () => { if (app.me) show(null, true); });
addEventListener("popstate", () => { if (app.me) route(); });
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => page?.update?.("theme"));
document.addEventListener("click", (e) => {
  const a = e.target.closest("a[href]");
  if (!a || e.defaultPrevented || e.button || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey || !app.me) return;
  const to = new URL(a.href);
  if (to.origin !== location.origin || !to.pathname.startsWith("/ui/") || a.getAttribute("href").startsWith("#")) return;
  e.preventDefault();
  go(to.pathname + to.search);
});

let before = ""; // the key g, which waits for another
document.addEventListener("keydown", (e) => {
  if (!app.me || e.ctrlKey || e.metaKey || e.altKey || document.querySelector("dialog[open]")) return;
  const typing = e.target.matches?.("input, textarea, select");
  if (typing) return;
  if (before === "g") {
    before = "";
    const to = { f: "/ui/", r: "/ui/rollouts", a: "/ui/apps", l: "/ui/alerts", u: "/ui/audit" }[e.key];
    if (to) { e.preventDefault(); go(to); }
    return;
  }
  if (e.key === "g") before = "g";
  else if (e.key === "?") { e.preventDefault(); keys(); } else if (e.key === "t") theme();
  else if (e.key === "w" || (e.key === "Escape" && hung())) wall();
  else if (e.key === "/") {
    e.preventDefault();
    if (page?.search) { page.search.focus(); page.search.select(); } else { go("/ui/"); page?.search?.focus(); }
  } else if (e.key === "Escape" && location.pathname.startsWith("/ui/sites/")) { if (history.length > 1) history.back(); else go("/ui/"); }
});

if (location.pathname === callbackPath) finishSSO().then((me) => show(me), (err) => show(null, false, err));
else call("/ui/api/session").then((me) => show(me), (err) => { if (err.status === 401) show(null); else if (err.status === 403) show(null, false, err); else { shell.replaceChildren(h("main", { id: "main" }, errorBox(err))); setTimeout(() => location.reload(), 5000); } });
export { toast };

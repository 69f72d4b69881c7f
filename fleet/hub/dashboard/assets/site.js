// One site: can it trade, its boxes, its apps, and, through its own connection, what goes on inside.

import { call } from "./api.js";
import { h, morph, icon } from "./dom.js";
import { ago, healthWords, human, lasting, plural, short, when } from "./format.js";
import { appLink, appStatus, empty, errorBox, loading, objectsLink, rolloutLink, status } from "./parts.js";
import { imageTags } from "./failures.js";
import { inside } from "./reach.js";
import { devices } from "./devices.js";
import { timeline } from "./timeline.js";
import { volumes } from "./volumes.js";

const answers = { yes: "Yes", risk: "Yes, but at risk", partly: "Partly", no: "No", unknown: "Unknown" };
const answerHealth = { yes: "healthy", risk: "short", partly: "away", no: "failing", unknown: "lost" };

export function site(root, app, { name }) {
  document.title = `${name} · atoll`;
  let detail = null;
  let failed = null;
  let asking = false;
  let again = false;
  let closed = false;
  let gathering = 0;
  const content = h("div", null);
  root.replaceChildren(content);
  let reach = null;
  let past = null;

  async function load() {
    if (asking) { again = true; return; }
    asking = true;
    try { detail = await call(`/ui/api/sites/${encodeURIComponent(name)}`); failed = null; } catch (err) { failed = err; }
    asking = false;
    if (closed) return;
    draw();
    if (again) { again = false; load(); }
  }
  // soon gathers changes of the board: why a site waits follows from the rollouts, whose numbers change all the time.
  function soon() { gathering ||= setTimeout(() => { gathering = 0; load(); }, 1000); }

  function draw() {
    if (failed && (failed.status === 404 || !detail)) {
      reach?.close(); reach = null;
      past?.close(); past = null;
      morph(content, failed.status === 404 ? empty("No such site", `There is no site ${name}, or you may not see it.`) : errorBox(failed));
      return;
    }
    if (!detail) { morph(content, loading()); return; }
    const s = detail;
    morph(content,
      h("nav", { class: "crumbs", "aria-label": "Where" }, h("a", { href: "/ui/" }, "Fleet"), h("span", { "aria-hidden": "true" }, "/"), h("span", null, s.name)),
      h("div", { class: "page-head" }, h("div", null, h("h1", { class: "title" }, s.name), h("p", { class: "head-line" }, status(s.health, healthWords[s.health]), word(s), Object.entries(s.labels ?? {}).map(([k, v]) => h("a", { class: "chip", href: `/ui/?q=${encodeURIComponent(`${k}=${/\s/.test(v) ? `"${v}"` : v}`)}` }, `${k}=${v}`))))),
      h("div", { class: "board site-board" },
        h("div", { class: "stack" }, s.namespaces ? null : trade(s), apps(s), devices(s.devices, s.phase === "Connected"), volumes(s.storage, s.phase === "Connected"), h("div", { class: "stack", data: { keep: "", key: "inside" } })),
        h("div", { class: "side" }, s.namespaces ? null : boxes(s), facts(s)),
        h("div", { data: { keep: "", key: "history" } })));
    if (s.reach && !reach) reach = inside(content.querySelector("[data-key=inside]"), s);
    reach?.update(s);
    if (past) past.update(); else if (!s.namespaces) past = timeline(content.querySelector("[data-key=history]"), name);
  }

  load();
  const timer = setInterval(load, 15000); // for times, and for what no event tells, such as what the boxes use
  return {
    update(what, data) { if (what === "board") soon(); else if (what !== "sites" || data.has(name)) load(); },
    close() { closed = true; clearInterval(timer); clearTimeout(gathering); reach?.close(); past?.close(); },
  };
}

const word = (s) => h("span", { class: "quiet" }, s.phase === "Connected" ? `connected${s.since ? ` for ${lasting(s.since)}` : ""}` : s.since ? `offline, last seen ${ago(s.since)}` : "never connected");

function trade(s) {
  const health = answerHealth[s.trade.answer];
  return h("section", { class: `panel trade c-${health}`, "aria-label": "Can it trade?" }, h("div", { class: "inside" },
    h("h2", null, "Can it trade?"), h("p", { class: "answer" }, h("span", { class: `mark ${health}`, "aria-hidden": "true" }), answers[s.trade.answer] ?? s.trade.answer), h("p", null, s.trade.because),
    s.verdict?.remedy ? h("p", null, sentence(s.verdict.remedy).split("`").map((text, i) => (i % 2 ? h("code", null, text) : text))) : null,
    s.why && s.why !== `it runs ${s.current}` ? h("p", { class: "quiet" }, reason(human(s.why))) : null, trouble(s) && s.uplink ? h("p", { class: "quiet" }, sentence(s.uplink)) : null));
}

// trouble tells whether there is something to say about boxes and their uplinks that the boxes beside it do not show.
const trouble = (s) => s.phase !== "Connected" || s.nodes?.some((n) => !n.ready);
const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? "" : ".");

// A reason may begin with the name of a release or an app, which must keep its spelling.
const reason = (text) => (/^(the|it|its|there|as) /.test(text) ? sentence(text) : text + (/[.!?]$/.test(text) ? "" : "."));

function apps(s) {
  const moving = s.desired && s.current !== s.desired;
  const why = s.apps?.some((a) => a.why || a.text);
  return h("section", { class: "panel", "aria-label": "Apps" }, h("header", null, h("h2", null, "Apps"), h("span", { class: "small quiet" }, s.desired ? ["Running: ", s.current ? rolloutLink(s.current) : "no release", moving ? [" · Assigned: ", rolloutLink(s.desired)] : null] : "No release assigned")),
    s.apps?.length
      ? h("div", { class: "scroll" }, h("table", { class: "rows site-apps" }, h("thead", null, h("tr", null, ["App", "State", "Running", "Assigned", "Since", ...(why ? ["Why"] : [])].map((t) => h("th", { scope: "col" }, t)), h("th", { scope: "col" }, h("span", { class: "unseen" }, "Objects")))),
        h("tbody", null, s.apps.map((a) => {
          const want = a.desired || a.wanted;
          const images = s.images?.find((i) => i.app === a.name) ?? {};
          return h("tr", { data: { key: a.name } },
            h("td", null, appLink(a.name)), h("td", null, appStatus(a.stage || a.state), h("span", { class: "phone-images" }, imageTags(images.running))),
            h("td", { class: "mono" }, imageTags(images.running), h("span", { class: "quiet" }, short(a.actual) || "–")),
            want === a.actual && String(images.running) === String(images.assigned) ? h("td", { class: "quiet" }, "the same") : h("td", { class: "mono" }, imageTags(images.assigned), h("span", { class: "quiet" }, short(want) || "–")),
            h("td", { class: "nowrap" }, a.since ? ago(a.since) : ""), why ? h("td", { class: "why" }, human(a.why || a.text)) : null,
            h("td", { class: "nowrap num" }, objectsLink(s.name, a.name)));
        }))))
      : empty("No apps here", (s.namespaces && s.message) || "No app targets this site, or the site has not reported yet."));
}

function boxes(s) {
  if (!s.nodes?.length) {
    return h("section", { class: "panel", "aria-label": "Nodes" }, h("header", null, h("h2", null, "Nodes")), h("div", { class: "inside quiet" }, s.node ? `${s.node} holds the connection for the site${s.servers ? ` of ${plural(s.servers, "server")}` : ""}.` : "The site has not reported its nodes."));
  }
  const up = s.nodes.filter((n) => n.ready).length;
  return h("section", { class: "panel", "aria-label": "Nodes" }, h("header", null, h("h2", null, "Nodes"), h("span", { class: "small quiet" }, `${s.phase === "Connected" ? "" : "last known "}${up} of ${s.nodes.length} up`)), h("ul", { class: "boxes" }, s.nodes.map((n) => h("li", { data: { key: n.name } },
    h("span", { class: `light ${n.ready ? "up" : "down"}`, "aria-hidden": "true" }), h("div", null, h("b", null, n.name), h("span", { class: "small quiet" }, [n.role, `${n.ready ? "up" : "down"}${n.since ? ` for ${lasting(n.since)}` : ""}`, n.ready && n.pods ? plural(n.pods, "pod") : "", n.version ? `atoll ${n.version}` : "", n.encryption ? `encrypted (${n.encryption})` : "not encrypted", n.locked ? "locked" : ""].filter(Boolean).join(" · ")),
      n.ready && n.cpu ? h("span", { class: "small quiet" }, [`${[n.usedCPU, n.cpu].filter(Boolean).join(" of ")} CPU`, `memory ${[n.usedMemory, n.memory].filter(Boolean).join(" of ")}`].join(" · ")) : null)))));
}

function facts(s) {
  const row = (name, value) => (value === undefined || value === null || value === "" || value === false ? [] : [h("dt", null, name), h("dd", null, value)]);
  const variables = Object.entries(s.variables ?? {});
  return h("section", { class: "panel", "aria-label": "Facts" }, h("header", null, h("h2", null, "Facts")), h("div", { class: "inside" }, h("dl", { class: "facts" },
    row("Last seen", s.phase === "Connected" ? "" : when(s.lastSeen ?? s.since)), row("Local time", s.timeZone ? `${when(Date.now(), s.timeZone)} (${s.timeZone})` : ""), row("Kubernetes", s.kubernetes), row("atoll", s.adopted ? `${s.agent} (agent only: an adopted cluster)` : s.agent), row("Connected through", s.node),
    row("Enrolled", when(s.enrolledAt)), row("Namespaces", s.namespaces?.join(", ")), row("Audit trail", !s.namespaces && h("a", { href: `/ui/audit?site=${encodeURIComponent(s.name)}` }, "Who put this here")), row("Pinned to", s.pin ? rolloutLink(s.pin) : ""), row("Suspended", s.suspend ? "yes: the site keeps its release" : ""),
    row("Recovery", s.recovery), row("On hold", s.hold ? human(s.hold) : ""), row("Schedule", s.windows?.map((/** @type {string} */ text) => h("div", null, text))),
    row("Assigned", (s.generation ?? 0) < (s.desiredGeneration ?? 0) ? "a change that the site has not accepted yet" : ""), variables.map(([k, v]) => row(k, h("code", null, String(v)))))));
}
export { icon };

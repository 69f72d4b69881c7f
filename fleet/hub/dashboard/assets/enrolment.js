// Enrolment: the sites that wait for approval, and the tokens with which others enrol by themselves.
// The page calls the same routes as `atoll fleet site waiting` and `atoll fleet token`, so the same permissions apply.

import { call } from "./api.js";
import { ask } from "./confirm.js";
import { h, morph } from "./dom.js";
import { ago, count, lasting, when } from "./format.js";
import { drawn, errorBox, loading, status } from "./parts.js";

/**
 * @typedef {Record<string, string>} Labels
 * @typedef {{id: string, wish: string, node: string, hardware?: string, from: string, since: string, seen: string,
 *   note?: string, labels?: Labels, site?: string, by?: string, spare?: object}} Waiting
 * @typedef {{id: string, site?: string, labels?: Labels, maxUses: number, uses?: object[], created: string,
 *   expires?: string, ended?: string, endedBy?: string, by?: string, note?: string}} Token
 */

const pollMilliseconds = 5000;
const tokensShown = 100;
const word = "[A-Za-z0-9]([\\w.-]{0,61}[A-Za-z0-9])?";
const labelPattern = new RegExp(`^([a-z0-9.-]+/)?${word}=(${word})?$`);

/** @param {string} path @param {object} options */
const send = (path, options) => call(path, /** @type {any} */ (options));

/** @param {HTMLElement} root */
export function enrolment(root) {
  document.title = "Enrolment · atoll";
  const closed = new AbortController();
  let timer = 0;
  const waitingPanel = h("div", null, h("div", { class: "inside" }, loading()));
  const tokenPanel = h("div", null, h("div", { class: "inside" }, loading()));

  /** @param {HTMLElement | SVGElement} panel @param {string} path @param {(items: any[], changed: () => void) => unknown} show */
  async function fill(panel, path, show) {
    const content = await send(path, { signal: closed.signal }).then((body) => show(body.items, () => fill(panel, path, show)), (err) => h("div", { class: "inside" }, errorBox(err)));
    morph(panel, content);
    drawn();
  }

  // A fleet can have a token for each of its sites, so only the waiting room is polled.
  async function poll() {
    await fill(waitingPanel, "/v1/waiting", room);
    if (!closed.signal.aborted) timer = setTimeout(poll, pollMilliseconds);
  }

  root.replaceChildren(h("h1", { class: "title" }, "Enrolment"), h("div", { class: "stack enrolment" },
    h("section", { class: "panel", "aria-label": "Waiting room" }, h("header", null, h("h2", null, "Waiting room")), waitingPanel),
    h("section", { class: "panel", "aria-label": "Tokens" }, h("header", null, h("h2", null, "Tokens")), tokenPanel)));
  poll();
  fill(tokenPanel, "/v1/enrol-tokens", tokens);
  return { close: () => { closed.abort(); clearTimeout(timer); } };
}

/** @param {string[]} titles */
const head = (titles) => h("thead", null, h("tr", null, titles.map((text) => h("th", { scope: "col" }, text || h("span", { class: "unseen" }, "Actions")))));

/** @param {Labels | undefined} labels */
const pairs = (labels) => Object.entries(labels ?? {}).map(([key, value]) => `${key}=${value}`).join(", ");

/** @param {Waiting[]} all @param {() => void} changed */
function room(all, changed) {
  if (!all.length) return h("p", { class: "inside quiet" }, "No site is waiting. A server that is started with ", h("code", null, "--hub"), " and without a token appears here.");
  return h("table", { class: "rows cards" }, head(["Code", "Requested name", "Node", "Address", "Waiting for", ""]),
    h("tbody", null, all.toSorted((a, b) => b.since.localeCompare(a.since)).map((w) => h("tr", { data: { key: `${w.id} ${pairs(w.labels)}` } },
      h("td", null, h("b", { class: "mono" }, w.id)),
      h("td", { data: { label: "Requested name" } }, w.wish, w.note ? h("div", null, status("short", "check"), ` ${w.note}`) : null),
      h("td", { data: { label: "Node" } }, w.node, h("div", { class: "quiet" }, w.hardware)),
      h("td", { data: { label: "Address" } }, h("code", null, w.from)),
      h("td", { data: { label: "Waiting for" } }, lasting(w.since), h("div", { class: "quiet" }, `last seen ${ago(w.seen)}`)),
      h("td", { class: "num" }, w.site ? h("div", null, status("changing", `approved as ${w.site} by ${w.by}`),
        h("div", { class: "quiet" }, w.spare ? "The machine is installing its node." : "The site enrols at its next attempt, unless another key has that name.")) : null,
      h("button", { class: w.site ? "button" : "button main", type: "button", data: { act: "approve" }, on: { click: () => approve(w, changed) } }, w.site ? "Change" : "Approve"))))));
}

/** @param {Token} t */
function stateOf(t) {
  if (t.ended) return `ended with ${t.endedBy}`;
  if (t.expires && Date.parse(t.expires) < Date.now()) return "expired";
  return (t.uses?.length ?? 0) >= t.maxUses ? "used up" : "";
}

/** @param {Token[]} all @param {() => void} changed */
function tokens(all, changed) {
  const usableFirst = all.toSorted((a, b) => Number(!!stateOf(a)) - Number(!!stateOf(b)) || b.created.localeCompare(a.created));
  return [all.length ? h("table", { class: "rows cards" }, head(["Token", "For", "Used", "State", "Created", ""]),
    h("tbody", null, usableFirst.slice(0, tokensShown).map((t) => h("tr", { data: { key: t.id } },
      h("td", { class: "mono" }, t.id),
      h("td", { data: { label: "For" } }, t.site ?? "any site", h("div", { class: "quiet" }, [pairs(t.labels), t.note].filter(Boolean).join(" · "))),
      h("td", { data: { label: "Used" } }, `${count(t.uses?.length)} of ${count(t.maxUses)}`),
      h("td", null, stateOf(t) ? status("new", stateOf(t)) : status("healthy", t.expires ? `valid until ${when(t.expires, null)}` : "never expires")),
      h("td", { data: { label: "Created" } }, when(t.created, null), h("div", { class: "quiet" }, t.by)),
      h("td", { class: "num" }, h("button", { class: "button danger", type: "button", data: { act: "delete" }, on: { click: () => remove(t, changed) } }, "Delete")))))) : null,
  h("p", { class: "inside quiet small" }, all.length > tokensShown ? [`${count(all.length - tokensShown)} more: `, h("code", null, "atoll fleet token list"), ". "] : null,
    "Create a token with ", h("code", null, "atoll fleet token create"), ". The command generates the site's secret on your machine, so that the hub never sees it.")];
}

/** @param {Waiting} w @param {() => void} changed */
function approve(w, changed) {
  /** @param {string} id @param {string} placeholder */
  const input = (id, placeholder) => /** @type {HTMLInputElement} */ (h("input", { class: "field", id, placeholder, autocomplete: "off", autocapitalize: "none", spellcheck: "false" }));
  // The name that the node suggests is not filled in: a stranger could suggest a declared site's name, and get its secrets.
  const name = input("site-name", "store-0421");
  if (w.spare) {
    ask("Approve this spare?", "Approve", "main", changed, () => send(`/v1/waiting/${encodeURIComponent(w.id)}/approve`, { method: "POST", body: { site: name.value.trim() } }),
      h("p", { class: "quiet" }, "Approve only if the machine in the shop shows the code ", h("b", { class: "mono" }, w.id), ". The machine replaces the site's failed server, and receives all the site's keys."),
      h("div", null, h("label", { class: "label", for: name.id }, "Site"), name));
    return;
  }
  const labels = input("site-labels", "region=south, format=small");
  ask("Approve this site?", "Approve", "main", changed, async () => {
    const entries = labels.value.split(/[\s,]+/).filter(Boolean).map((pair) => pair.split("="));
    const wrong = entries.map((pair) => pair.join("=")).find((text) => !labelPattern.test(text));
    if (wrong) throw new Error(`"${wrong}" is not a label. Write key=value with letters, digits, dashes and dots, and separate labels with commas.`);
    await send(`/v1/waiting/${encodeURIComponent(w.id)}/approve`, { method: "POST", body: { site: name.value.trim(), labels: Object.fromEntries(entries) } });
  }, h("p", { class: "quiet" }, "Anybody can ask to enrol. Approve only if the node in the shop shows the code ", h("b", { class: "mono" }, w.id), ". The site then receives the apps and secrets of its name and labels."),
  h("div", null, h("label", { class: "label", for: name.id }, "Name"), name), h("div", null, h("label", { class: "label", for: labels.id }, pairs(w.labels) ? `Labels, in addition to ${pairs(w.labels)}` : "Labels"), labels));
}

/** @param {Token} t @param {() => void} changed */
function remove(t, changed) {
  ask("Delete this token?", "Delete", "main danger", changed, () => send(`/v1/enrol-tokens/${encodeURIComponent(t.id)}`, { method: "DELETE" }),
    h("p", { class: "quiet" }, "No further site can enrol with ", h("b", { class: "mono" }, t.id), ". Sites that have enrolled stay enrolled."));
}

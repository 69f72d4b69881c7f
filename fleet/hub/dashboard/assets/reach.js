// Inside a site: its pods, events and logs, asked of its own API through the hub and the site's own connection.

import { call, lines } from "./api.js";
import { h, morph } from "./dom.js";
import { ago, lasting, plural } from "./format.js";
import { empty, errorBox, loading, status } from "./parts.js";
import { inTurn, streamIfFree } from "./slots.js";

const again = 5000;
const mostLines = 5000;
const firstEvents = 8;
const mostEvents = 40;

export function inside(root, site) {
  const base = `/sites/${encodeURIComponent(site.name)}/k8s`;
  const stop = new AbortController();
  const pods = h("section", { class: "panel", "aria-label": "Pods" });
  const events = h("section", { class: "panel", "aria-label": "Events" });
  const logs = h("section", { class: "panel logs", "aria-label": "Logs", hidden: true });
  root.replaceChildren(pods, logs, events);
  let timer = 0;
  let shownEvents = firstEvents;
  let lastEvents = null;
  let reading = null; // an AbortController
  let connected = site.phase === "Connected";

  morph(pods, h("header", null, h("h2", null, "Pods")), h("div", { class: "inside" }, loading()));

  async function look() {
    clearTimeout(timer);
    if (site.simulated) {
      morph(pods, h("header", null, h("h2", null, "Pods")), h("div", { class: "inside quiet" }, "This site is simulated, so it has no pods."));
      return;
    }
    if (connected && !document.hidden) {
      const ask = (path) => inTurn(stop.signal, (signal) => call(`${base}${path}`, { signal })).catch((err) => err);
      // A team may list only its own namespaces.
      const list = async (kind) => {
        const parts = await Promise.all((site.namespaces?.map((ns) => `/namespaces/${encodeURIComponent(ns)}`) ?? [""]).map((within) => ask(`/api/v1${within}/${kind}?limit=500`)));
        return parts.find((part) => part instanceof Error) ?? { items: parts.flatMap((part) => part.items) };
      };
      const [p, e] = await Promise.all([list("pods"), list("events")]);
      if (stop.signal.aborted) return;
      drawPods(p);
      drawEvents(e);
    } else if (!connected) {
      morph(pods, h("header", null, h("h2", null, "Pods")), h("div", { class: "inside quiet" }, "The site is not connected, so its pods cannot be listed."));
      events.hidden = true;
    }
    timer = setTimeout(look, again);
  }

  function drawPods(list) {
    const head = h("header", null, h("h2", null, "Pods"), list.items ? h("span", { class: "small quiet" }, plural(list.items.length, "pod")) : null);
    if (list instanceof Error) { morph(pods, head, h("div", { class: "inside" }, errorBox(list))); return; }
    const rows = list.items.map(podRow).sort((a, b) => a.rank - b.rank || a.key.localeCompare(b.key));
    morph(pods, head, rows.length
      ? h("div", { class: "scroll" }, h("table", { class: "rows" }, h("thead", null, h("tr", null, ["Pod", "State", "Ready", "Restarts", "Node", "Age", ""].map((t) => h("th", { scope: "col", class: t === "Ready" || t === "Restarts" ? "num" : null }, t || h("span", { class: "unseen" }, "Logs"))))), h("tbody", null, rows.map((p) => h("tr", { data: { key: p.key } },
        h("td", { class: "name" }, h("span", { class: "quiet" }, `${p.namespace}/`), p.name), h("td", null, status(p.health, p.state)), h("td", { class: "num" }, p.ready), h("td", { class: "num" }, p.restarts), h("td", { class: "node" }, p.node), h("td", { class: "nowrap" }, p.age),
        h("td", { class: "num log-buttons" }, p.containers.map((c) => h("button", { type: "button", class: "button tiny", data: { pod: p.name, namespace: p.namespace, container: c, of: p.containers.length } }, p.containers.length > 1 ? `Logs ${c}` : "Logs"))))))))
      : empty("No pods", "Nothing runs at this site."));
  }

  function drawEvents(list) {
    lastEvents = list;
    events.hidden = false;
    const head = h("header", null, h("h2", null, "Events"));
    if (list instanceof Error) { events.hidden = true; return; }
    const rows = list.items.map((e) => ({ at: e.lastTimestamp ?? e.eventTime ?? e.metadata.creationTimestamp, e })).sort((a, b) => new Date(b.at) - new Date(a.at)).slice(0, shownEvents);
    morph(events, head, rows.length
      ? h("div", { class: "scroll" }, h("table", { class: "rows" }, h("thead", null, h("tr", null, ["When", "Reason", "Message", "Object"].map((t) => h("th", { scope: "col" }, t)))), h("tbody", null, rows.map(({ at, e }) => h("tr", { data: { key: e.metadata.uid } },
        h("td", { class: "nowrap" }, ago(at)), h("td", null, status(e.type === "Warning" ? "failing" : "new", e.reason)), h("td", { class: "why" }, e.message, e.count > 1 ? h("span", { class: "quiet" }, ` ×${e.count}`) : null), h("td", { class: "quiet about" }, `${e.involvedObject?.kind ?? ""} ${e.involvedObject?.name ?? ""}`))))))
      : h("div", { class: "inside quiet" }, "No recent events."),
    rows.length < Math.min(list.items.length, mostEvents) ? h("p", { class: "inside" }, h("button", { type: "button", class: "button", data: { act: "more-events" } }, "Show more events")) : null);
  }

  // openLogs follows one container until another is chosen. When the line breaks, it begins again.
  function openLogs({ pod, namespace, container, of }) {
    reading?.abort();
    reading = new AbortController();
    const mine = reading;
    const text = h("pre", { class: "log", tabindex: 0, role: "log", "aria-label": `Log of ${pod}` });
    const filter = h("input", { class: "field", type: "search", placeholder: "Filter lines", "aria-label": "Filter lines" });
    const note = h("span", { class: "small quiet", role: "status" }, "…");
    let all = [];
    let at = true; // at the end
    const show = (line) => !filter.value || line.toLowerCase().includes(filter.value.toLowerCase());
    const redraw = () => { text.textContent = all.filter(show).join("\n"); if (at) text.scrollTop = text.scrollHeight; };
    let queued = false;
    const later = () => { if (!queued) { queued = true; requestAnimationFrame(() => { queued = false; redraw(); }); } };
    text.addEventListener("scroll", () => { at = text.scrollTop + text.clientHeight >= text.scrollHeight - 20; });
    filter.addEventListener("input", later);
    logs.hidden = false;
    logs.replaceChildren(h("header", null, h("h2", null, "Log of ", h("span", { class: "mono" }, `${namespace}/${pod}`), of > 1 ? ` ${container}` : ""), note, h("button", { type: "button", class: "button tiny", data: { act: "close-log" } }, "Close")), h("div", { class: "inside" }, filter, text));
    logs.scrollIntoView({ block: "nearest" });
    const path = `${base}/api/v1/namespaces/${encodeURIComponent(namespace)}/pods/${encodeURIComponent(pod)}/log?container=${encodeURIComponent(container)}&tailLines=300`;
    const stream = () => lines(`${path}&follow=true`, {
      signal: mine.signal,
      onOpen: () => { note.textContent = "live"; all = []; },
      onLines: (more) => { all = all.concat(more); if (all.length > mostLines) all = all.slice(-mostLines); later(); },
    });
    // While other tabs have the streams, this one polls the end of the log.
    const poll = async () => {
      if (!document.hidden) {
        const tail = [];
        await inTurn(mine.signal, (signal) => lines(path, { signal, onOpen: () => {}, onLines: (more) => tail.push(...more) }));
        all = tail;
        later();
        note.textContent = `refreshed every ${again / 1000} s`;
      }
      soon(read, again);
    };
    const read = () => streamIfFree(stream).then((streamed) => (streamed ? ended() : poll())).catch(broken);
    const soon = (f, wait = 2000) => setTimeout(() => { if (!mine.signal.aborted) f(); }, wait);
    const broken = (err) => {
      if (mine.signal.aborted) return;
      if (err.status && err.status < 500) { note.textContent = ""; text.before(errorBox(err)); return; }
      note.textContent = "connection lost; retrying";
      soon(read);
    };
    // A hub that stops ends a text as a container does that ends: only its pod tells them apart.
    const ended = async () => {
      note.textContent = "reconnecting";
      const p = await inTurn(mine.signal, (signal) => call(`${base}/api/v1/namespaces/${encodeURIComponent(namespace)}/pods/${encodeURIComponent(pod)}`, { signal })).catch((err) => err);
      if (mine.signal.aborted) return;
      if (p instanceof Error && p.status !== 404) { note.textContent = "connection lost; retrying"; soon(ended); return; }
      if (p instanceof Error || ["Succeeded", "Failed"].includes(p.status.phase)) note.textContent = "ended"; else soon(read);
    };
    read();
  }

  root.onclick = (e) => {
    const b = e.target.closest("button");
    if (b?.dataset.act === "more-events") { shownEvents = mostEvents; drawEvents(lastEvents); }
    if (b?.dataset.pod) openLogs(b.dataset);
    if (b?.dataset.act === "close-log") { reading?.abort(); logs.hidden = true; logs.replaceChildren(); }
  };
  look();
  return {
    update(s) { const was = connected; connected = s.phase === "Connected"; if (connected !== was) look(); },
    close() { stop.abort(); reading?.abort(); clearTimeout(timer); root.onclick = null; },
  };
}

function podRow(p) {
  const all = p.status.containerStatuses ?? [];
  const ready = all.filter((c) => c.ready).length;
  const waiting = all.map((c) => c.state?.waiting?.reason).find((r) => r && r !== "ContainerCreating" && r !== "PodInitializing");
  const state = p.metadata.deletionTimestamp ? "Terminating" : waiting ?? p.status.phase;
  const bad = waiting || p.status.phase === "Failed" || p.status.phase === "Unknown";
  const well = !p.metadata.deletionTimestamp && (p.status.phase === "Succeeded" || (p.status.phase === "Running" && ready === all.length));
  const health = bad ? "failing" : well ? "healthy" : "changing";
  return {
    key: `${p.metadata.namespace}/${p.metadata.name}`, name: p.metadata.name, namespace: p.metadata.namespace, state, health, rank: bad ? 0 : well ? 2 : 1, ready: `${ready}/${p.spec.containers.length}`,
    restarts: all.reduce((n, c) => n + c.restartCount, 0), node: p.spec.nodeName ?? "", age: lasting(p.metadata.creationTimestamp), containers: p.spec.containers.map((c) => c.name),
  };
}

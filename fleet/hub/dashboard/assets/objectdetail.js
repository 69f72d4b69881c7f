// An opened object: its YAML, a pod's logs, and a workload's restart. The requests are those that kubectl sends.

import { call, lines } from "./api.js";
import { ask } from "./confirm.js";
import { h } from "./dom.js";
import { errorBox, loading } from "./parts.js";
import { inTurn } from "./slots.js";

/** @typedef {import("./objects.js").LiveObject} LiveObject */

const restartable = /^(Deployment|StatefulSet|DaemonSet)\.apps\//;

/** kubectl hides managedFields too. The API server always indents alike. @param {string[]} yaml */
function withoutManagedFields(yaml) {
  const endOf = (/** @type {number} */ start, /** @type {RegExp} */ next) =>
    [...yaml, "end"].findIndex((line, i) => i > start && next.test(line));
  const metadata = yaml.indexOf("metadata:");
  const start = yaml.indexOf("  managedFields:", metadata);
  if (start < 0 || start > endOf(metadata, /^\S/)) return yaml;
  return yaml.toSpliced(start, endOf(start, /^( {2})?\w/) - start);
}

/** @param {string} site @param {() => void} redraw @param {() => void} changed called after a restart */
export function objectDetail(site, redraw, changed) {
  const base = `/sites/${encodeURIComponent(site)}/k8s`;
  /** @type {LiveObject | undefined} */
  let object;
  let container = ""; // whose log is shown in place of the YAML
  /** @type {string | Error | null} */
  let shown = null;
  let request = new AbortController();

  /** @param {LiveObject | undefined} next */
  async function load(next) {
    request.abort();
    const { signal } = (request = new AbortController());
    if (next?.key !== object?.key) { container = ""; shown = null; }
    object = next;
    if (!next?.path) return;
    const log = new URLSearchParams({ container, tailLines: "200" });
    const [path, accept] = container ? [`${next.path}/log?${log}`, "*/*"] : [next.path, "application/yaml"];
    /** @type {string[][]} */
    const parts = [];
    const onLines = (/** @type {string[]} */ more) => parts.push(more);
    const failure = await inTurn(signal, (turn) => lines(base + path, { signal: turn, accept, onOpen() {}, onLines }))
      .catch((err) => err);
    if (signal.aborted) return;
    const first = shown === null;
    shown = failure ?? (container ? parts.flat() : withoutManagedFields(parts.flat())).join("\n");
    redraw();
    if (first && container) document.querySelector(".object-detail .log")?.scrollTo(0, 1e6);
  }

  /** @param {LiveObject} o */
  function restart(o) {
    const annotations = { "kubectl.kubernetes.io/restartedAt": new Date().toISOString() };
    return call(`${base}${o.path}?fieldManager=kubectl-rollout`, /** @type {any} */ ({
      method: "PATCH", type: "application/merge-patch+json", body: { spec: { template: { metadata: { annotations } } } },
    }));
  }

  /** @param {DOMStringMap} button */
  function press(button) {
    const o = object;
    if (button.show !== undefined) {
      container = button.show;
      shown = null;
      load(o);
      redraw();
    } else if (o && button.act === "restart") {
      ask(`Restart this ${o.kind}?`, "Restart", "main danger", changed, () => restart(o),
        h("p", { class: "quiet" }, "The site ", h("b", null, site), " replaces the pods of ", h("b", null, o.name),
          " now, by the workload's update strategy. Maintenance windows and holds do not apply."));
    }
  }

  /** @param {string} value @param {string} text */
  const tab = (value, text) =>
    h("button", { type: "button", "aria-pressed": String(value === container), data: { show: value } }, text);

  /** @param {boolean} operates */
  function view(operates) {
    if (!object) return null;
    const { key, name, namespace, containers = [] } = object;
    const logs = containers.map((c) => tab(c, containers.length > 1 ? `Log of ${c}` : "Log"));
    // A site chooses these names, and the user pastes them into a shell.
    const pasteable = containers.length > 0 && [name, namespace].every((word) => /^\w[\w.-]*$/.test(word ?? ""));
    return [
      h("div", { class: "tools" },
        logs.length ? h("div", { class: "segments" }, tab("", "YAML"), logs) : h("h3", null, "YAML"),
        operates && restartable.test(key)
          && h("button", { type: "button", class: "button", data: { act: "restart" } }, "Restart")),
      shown === null && loading(),
      shown instanceof Error && errorBox(shown),
      typeof shown === "string" && h("pre", { class: container ? "log" : "log yaml" }, shown || null),
      operates && pasteable && h("p", { class: "small quiet" }, "For a shell: ",
        h("code", null, `atoll fleet kubectl --site ${site} exec -it -n ${namespace} ${name} -- sh`)),
    ];
  }

  return { load, press, view, close: () => request.abort() };
}

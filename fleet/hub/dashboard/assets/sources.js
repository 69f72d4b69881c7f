// Sources: the repositories and archives that the hub reads, and what each gave last.

import { h, morph } from "./dom.js";
import { ago, human } from "./format.js";
import { pending } from "./outcomes.js";
import { drawn, empty, errorBox, rolloutLink, rolloutStatus, status } from "./parts.js";
import { poll } from "./poll.js";

/**
 * @typedef {{name: string, type: string, url?: string, branch?: string, path?: string, interval?: string,
 *   webhook?: boolean, verified?: boolean, suspended?: boolean, state?: string, message?: string, commit?: string,
 *   release?: string, signedBy?: string, fetchedAt?: string, refusedCommit?: string, refusedReason?: string}} Source
 * @typedef {{name: string, commit?: string, title: string, author?: string}} Release
 * @typedef {{releases: Release[], rollouts: {name: string, release: string, team?: string}[]}} Board
 */

/** @type {Record<string, string>} */
const types = { Hosted: "pushed to the hub", Git: "pulled from a Git host", Archive: "an archive" };

/** @param {HTMLElement} root @param {{board: Board | null}} app */
export function sources(root, app) {
  document.title = "Sources · atoll";
  /** @type {import("./poll.js").Poll<Source[]>} */
  const list = poll(() => "/ui/api/sources", draw, 5000);

  function draw() {
    const title = h("h1", { class: "title" }, "Sources");
    if (!list.value) { morph(root, title, pending(list.failure)); return; }
    const fleetFirst = list.value.toSorted((a, b) => Number(b.name === "fleet") - Number(a.name === "fleet"));
    morph(root, title, list.failure ? errorBox(list.failure) : null, fleetFirst.length
      ? h("div", { class: "sources" }, fleetFirst.map((s) => card(s, app.board)))
      : empty("No sources", "A Source is a repository whose commits become releases.", null));
    drawn();
  }

  draw();
  return { update: (/** @type {string} */ what) => what === "board" && draw(), close: list.close };
}

/** @param {Source} s */
function state(s) {
  if (s.suspended) return status("away", "suspended");
  if (s.refusedCommit) return status("failing", "commit refused");
  if (s.state === "Failed") return status("failing", "failed");
  if (s.state === "NotReleased") return status("new", "not released");
  return s.commit ? status("healthy", "ready") : status("new", "no commit yet");
}

/** @param {string} commit */
const hash = (commit) => h("code", { title: commit }, commit.slice(0, 12));

/** @param {Source} s @param {Board | null} board @returns {[string, unknown][]} */
function facts(s, board) {
  const release = board?.releases.find((r) => r.commit === s.commit);
  // The fleet's Source names the newest release, even if a team has pushed that one.
  const name = s.release && (release?.name ?? s.release);
  const rollouts = board?.rollouts.filter((r) => r.release === name && (release || (r.team ?? "fleet") === s.name)) ?? [];
  const pulls = [ago(s.fetchedAt), s.interval && `every ${s.interval}`, s.webhook && "on a webhook"];
  return [
    ["Address", h("code", null, s.type === "Hosted" ? `${location.origin}/git/${s.name}` : s.url)],
    ["Branch", s.type !== "Archive" && s.branch],
    ["Directory", s.path],
    ["Fetched", s.type === "Git" && pulls.filter(Boolean).join(" · ")],
    ["Accepted", s.commit && [hash(s.commit), " ", release?.title]],
    ["Author", s.commit && release?.author],
    ["Signature", s.verified && (s.signedBy ?? "required")],
    ["Release", name],
    ["Rollouts", rollouts.length
      && rollouts.map((r) => h("div", { class: "head-line" }, rolloutLink(r.name, null), rolloutStatus(r)))],
  ];
}

/** @param {Source} s @param {Board | null} board */
function card(s, board) {
  const repeated = s.refusedReason && s.message?.includes(s.refusedReason);
  return h("section", { class: "panel source", "aria-label": s.name, data: { key: s.name } },
    h("div", { class: "head-line" }, h("h2", null, s.name), state(s), h("span", { class: "quiet" }, types[s.type])),
    s.refusedCommit && h("p", { class: "error" }, "The hub refused ", hash(s.refusedCommit), ":\n", s.refusedReason),
    s.message && !repeated ? h("p", { class: s.state === "Failed" ? "error" : "quiet" }, human(s.message)) : null,
    h("dl", { class: "facts" },
      facts(s, board).map(([name, value]) => (value ? [h("dt", null, name), h("dd", null, value)] : null))));
}

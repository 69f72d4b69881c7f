// Rollouts: the list, and one with its waves, its failures, and what it changes.

import { call } from "./api.js";
import { h, icon, morph } from "./dom.js";
import { ago, count, human, percent, plural, span, when } from "./format.js";
import { ask, words } from "./dialog.js";
import { rolloutFailures } from "./failures.js";
import { appLink, bar, drawn, empty, errorBox, legend, loading, over, rolloutLink, rolloutStatus, share } from "./parts.js";
import { rolloutRefusals } from "./refusals.js";
import { byTeam } from "./teams.js";

export function rollouts(root, app) {
  document.title = "Rollouts · atoll";
  function draw() {
    const board = app.board;
    if (!board) { morph(root, loading()); return; }
    const teams = byTeam(board.rollouts);
    morph(root, h("h1", { class: "title" }, "Rollouts"), teams.filter,
      board.rollouts.length
        ? h("section", { class: "panel scroll" }, h("table", { class: "rows" }, h("thead", null, h("tr", null, ["Rollout", ...teams.heading, "Commit", "State", "Wave", "Sites", "Began"].map((t) => h("th", { scope: "col" }, t)))),
          h("tbody", null, teams.items.map((r) => {
            const commit = board.releases.find((x) => x.name === r.release);
            return h("tr", { data: { key: r.name } }, h("td", { class: "nowrap" }, rolloutLink(r.name)), teams.cell(r), h("td", { class: "wide" }, commit?.title ?? "", h("div", { class: "quiet small" }, appsOf(r))), h("td", null, rolloutStatus(r)),
              h("td", { class: "nowrap" }, r.waves.length > 1 ? `${Math.min(r.wave + 1, r.waves.length)} of ${r.waves.length}` : ""),
              h("td", { class: "bar-cell" }, share(r.totals)), h("td", { class: "nowrap" }, ago(began(r, commit))));
          }))))
        : empty("Nothing has been released yet", `A push to ${app.me?.teamOnly ? "your team's" : "the fleet's"} repository is a release. The terminal shows the plan first.`, "git push hub main"));
  }
  draw();
  return { update: (what) => what !== "sites" && draw() };
}

const began = (r, commit) => (r.since && !r.since.startsWith("0001") ? r.since : commit?.at);

// RELEASE-APP also names the rollout that brought the app as that release has it.
function findRollout(all, name) {
  const [, release, app] = /^(r-\d+)-(.+)$/.exec(name) ?? [];
  const earlier = all.filter((x) => x.release <= release && x.apps?.includes(app)).sort((a, b) => b.release.localeCompare(a.release));
  return all.find((x) => x.name === name) ?? all.find((x) => x.release === name) ?? earlier[0];
}

function appsOf(r) {
  const apps = r.owns ?? r.apps ?? [];
  return apps.length > 3 ? plural(apps.length, "app") : apps.join(", ");
}

export function rollout(root, app, { name }) {
  document.title = `${name} · atoll`;
  let changes = null;
  let asked = "";
  let failed = null;
  const failures = rolloutFailures(draw);
  const refusals = rolloutRefusals(draw);

  async function fetchChanges(release) {
    if (!release || asked === release) return;
    asked = release;
    try { changes = await call(`/ui/api/releases/${encodeURIComponent(release)}/changes`); failed = null; } catch (err) { failed = err; }
    draw();
  }

  function draw() {
    const board = app.board;
    if (!board) { morph(root, loading()); return; }
    const r = findRollout(board.rollouts, name);
    if (!r) { morph(root, empty("No such rollout", `There is no rollout ${name}, or it is too old to be shown.`)); return; }
    drawn();
    const commit = board.releases.find((x) => x.name === r.release);
    fetchChanges(commit?.name);
    if (r.real) failures.follow(r);
    const steers = app.me?.steers;
    if (steers && r.steps?.length) refusals.follow(r);
    const refusal = (step) => (steers ? refusals.of(step) : "Read-only access");
    morph(root,
      h("nav", { class: "crumbs", "aria-label": "Where" }, h("a", { href: "/ui/rollouts" }, "Rollouts"), h("span", { "aria-hidden": "true" }, "/"), h("span", null, r.name)),
      h("div", { class: "page-head" },
        h("div", null, h("h1", { class: "title" }, commit?.title || r.release), h("p", { class: "head-line" }, rolloutStatus(r), h("span", { class: "mono quiet" }, r.name), began(r, commit) ? h("span", { class: "quiet" }, `began ${ago(began(r, commit))}`) : null)),
        r.steps?.length && (!steers || refusals.known()) ? h("div", { class: "tools" }, r.steps.map((step) => h("button", { type: "button", class: `button${words[step].danger ? " danger" : ""}${(step === "promote" && r.state === "AwaitingApproval") || (step === "resume" && r.state === "Held") ? " main" : ""}`, data: { step }, disabled: refusal(step) !== "", title: refusal(step) || null }, icon(words[step].icon), words[step].button))) : null),
      r.message ? h("p", { class: "message" }, human(r.message)) : null,
      Object.entries(r.replaced ?? {}).map(([one, by]) => h("p", { class: "quiet message" }, `${one} has changed again, and now belongs to `, rolloutLink(by))),
      r.override ? h("p", { class: "message" }, "This rollout overrides windows, freezes and sites' holds.") : null,
      r.reason && !r.message?.includes(r.reason) && !r.haltedByHub ? h("p", { class: "quiet message" }, `Reason: ${r.reason}`, r.by ? ` (${r.by})` : null) : null,
      h("div", { class: "board" },
        h("div", { class: "stack" }, failures.failuresPanel(), h("section", { class: "panel" }, h("header", null, h("h2", null, "Waves"), h("span", { class: "quiet small" }, `${count(r.totals.healthy)} of ${plural(r.totals.sites, "site")}, ${percent(r.totals.healthy, r.totals.sites)}%`)), h("div", { class: "inside" }, legend(r.totals), h("ol", { class: "waves" }, r.waves.map((w, i) => wave(w, i, r))))), failures.imagesPanel(), changesPanel(changes, failed, commit)),
        h("div", { class: "side" }, haltPanel(r), commitPanel(commit, r))));
  }

  root.onchange = failures.handle;
  root.onclick = (e) => {
    failures.handle(e);
    const step = e.target.closest("button[data-step]")?.dataset.step;
    const r = findRollout(app.board?.rollouts ?? [], name);
    if (step && r) ask(step, r, app.board);
  };
  draw();
  const timer = setInterval(draw, 15000);
  return { update: (what) => what !== "sites" && draw(), close: () => { clearInterval(timer); failures.close(); refusals.close(); root.onclick = root.onchange = null; } };
}

function wave(w, i, r) {
  const passed = !!w.endedAt || r.state === "Done" || i < r.wave;
  const now = i === r.wave && !passed && !over(r);
  const facts = [];
  if (passed) facts.push(w.endedAt ? `passed ${ago(w.endedAt)}` : "passed");
  else {
    if (w.startedAt) facts.push(`began ${ago(w.startedAt)}`);
    if (w.atOnce) facts.push(`${count(w.atOnce)} at a time`);
    const left = now && w.bakeUntil ? (new Date(w.bakeUntil) - Date.now()) / 1000 : 0;
    if (left > 0) facts.push(`baking for another ${span(left)}`); else if (w.bake) facts.push(`then bakes for ${w.bake}`);
    if (w.approval) facts.push("then waits for approval");
  }
  return h("li", { class: `wave${now ? " now" : passed ? " passed" : ""}`, data: { key: String(i) }, "aria-current": now ? "step" : null },
    h("div", { class: "wave-head" }, h("span", { class: "wave-number", "aria-hidden": "true" }, passed ? icon("done") : i + 1), h("b", null, w.name || `wave ${i + 1}`), h("span", { class: "quiet small" }, facts.join(" · ")), h("span", { class: "wave-count" }, `${count(w.healthy)} / ${count(w.sites)}`)),
    bar(w));
}

function haltPanel(r) {
  const rows = r.haltAt > 0;
  const left = Math.max(0, r.haltAt - r.failures);
  const text = r.state === "Halted" ? "The rollout has halted. No further site gets the release." : !rows || r.state === "Superseded" ? (r.real ? "Nothing would halt this rollout now." : "This release goes to all sites at once and never halts.") : left === 0 ? "The rollout is about to halt." : `${plural(left, "more failure")} would halt it.`;
  return h("section", { class: "panel", "aria-label": "Failure limit" }, h("header", null, h("h2", null, "Failure limit")), h("div", { class: "inside" },
    h("p", { class: "big" }, h("span", { class: r.failures ? "tone-bad" : "" }, count(r.failures)), rows ? h("span", { class: "quiet" }, r.failures >= r.haltAt ? ` ${r.failures === 1 ? "failure" : "failures"}, the limit is ${count(r.haltAt)}` : ` of ${count(r.haltAt)} failures`) : h("span", { class: "quiet" }, r.failures === 1 ? " failure" : " failures")),
    rows ? h("div", { class: "halt", role: "meter", "aria-valuemin": 0, "aria-valuemax": r.haltAt, "aria-valuenow": r.failures, "aria-label": "failures until it halts" },
      r.haltAt <= 24 ? Array.from({ length: r.haltAt }, (_, i) => h("span", { class: i < r.failures ? "on" : "" })) : h("span", { class: "halt-bar" }, h("span", { class: "on", vars: { width: `${Math.min(100, (100 * r.failures) / r.haltAt)}%` } }))) : null,
    h("p", { class: "small quiet" }, text)));
}

function commitPanel(commit, r) {
  if (!commit) return null;
  const row = (name, value) => (value ? [h("dt", null, name), h("dd", null, value)] : []);
  return h("section", { class: "panel", "aria-label": "Commit" }, h("header", null, h("h2", null, "Commit")), h("div", { class: "inside" },
    h("p", { class: "commit-title" }, commit.title), rest(commit) ? h("p", { class: "commit-text" }, rest(commit)) : null,
    h("dl", { class: "facts" }, row("Release", h("span", { class: "mono" }, commit.name)), row("Commit", commit.commit && h("span", { class: "mono" }, commit.commit.slice(0, 12))), row("Author", commit.author), row("Pushed by", commit.pushedBy), row("When", when(commit.at)),
      row("Team", r.team), row("Repositories", commit.commits?.map((c) => h("div", null, `${c.source} `, h("span", { class: "mono" }, c.commit.slice(0, 12))))),
      row("Apps", r.apps?.length ? r.apps.map((a, i) => [i ? ", " : "", appLink(a)]) : r.empty ? "none" : "all"))));
}

const rest = (commit) => (commit.message ?? "").split("\n").slice(1).join("\n").trim();

function changesPanel(changes, failed, commit) {
  const head = h("header", null, h("h2", null, "What it changes"), changes?.before ? h("span", { class: "quiet small" }, `against ${changes.before}`) : null);
  let body = h("div", { class: "inside" }, loading());
  if (failed?.status === 403) body = h("div", { class: "inside quiet" }, "Your role does not include the repository: only the commit message is shown, not the files.");
  else if (failed) body = h("div", { class: "inside" }, errorBox(failed));
  else if (!commit) body = h("div", { class: "inside quiet" }, "The commit is not among the newest.");
  else if (changes) {
    body = changes.files.length ? h("div", { class: "diffs" }, changes.files.map((f, i) => diff(f, i < 4 && changes.files.length < 12)), changes.more ? h("p", { class: "inside quiet small" }, `and ${plural(changes.more, "file")} more`) : null)
      : h("div", { class: "inside quiet" }, "No file differs.");
  }
  return h("section", { class: "panel", "aria-label": "What it changes" }, head, body);
}

function diff(f, open) {
  return h("details", { class: "diff", open, data: { key: f.path } }, h("summary", null, h("span", { class: "mono" }, f.path), f.what !== "changed" ? h("span", { class: "tag" }, f.what) : null, h("span", { class: "diff-count" }, f.added ? h("span", { class: "plus" }, `+${f.added}`) : null, f.removed ? h("span", { class: "minus" }, `−${f.removed}`) : null)),
    f.lines?.length ? h("pre", null, f.lines.map((l) => h("span", { class: { "+": "add", "-": "del", "@": "at" }[l[0]] ?? "" }, l.startsWith("@") ? `${l.slice(2)}\n` : `${l}\n`))) : null, f.note ? h("p", { class: "inside small quiet" }, f.note) : null);
}

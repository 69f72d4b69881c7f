// Everything that is asked of the hub goes through here.

let csrf = "";
export const setCSRF = (word) => { csrf = word; };

export class Problem extends Error {
  constructor(status, detail, remedy) {
    super(detail);
    this.status = status;
    this.remedy = remedy;
  }
}

async function problem(answer) {
  let detail = `The hub returned HTTP status ${answer.status}.`;
  let remedy = "";
  try {
    const body = await answer.json();
    detail = body.detail || body.message || detail;
    remedy = body.remedy || "";
  } catch { /* not one of ours */ }
  return new Problem(answer.status, detail, remedy);
}

// call asks for JSON. signal ends it early.
export async function call(path, { method = "GET", body, signal, type = "application/json" } = {}) {
  const headers = { "Atoll-Csrf": csrf };
  if (body !== undefined) headers["Content-Type"] = type;
  let answer;
  try {
    answer = await fetch(path, { method, headers, signal, body: body === undefined ? undefined : JSON.stringify(body), credentials: "same-origin", cache: "no-store", redirect: "error" });
  } catch (err) {
    if (err.name === "AbortError") throw err;
    throw new Problem(0, "The hub cannot be reached.", "Check your network connection, and that the hub is running.");
  }
  if (!answer.ok) {
    const p = await problem(answer);
    if (p.status === 401) dispatchEvent(new CustomEvent("atoll:signed-out"));
    throw p;
  }
  if (answer.status === 204) return null;
  try { return await answer.json(); } catch (err) {
    if (err.name === "AbortError") throw err;
    throw new Problem(0, "The hub's response is incomplete or not valid.", "Reload the page if this continues.");
  }
}

// lines asks for a text that goes on and calls back when it begins, and with each piece, whole lines at a time.
export async function lines(path, { signal, onOpen, onLines, accept = "*/*" }) {
  const answer = await fetch(path, { headers: { "Atoll-Csrf": csrf, Accept: accept }, signal, credentials: "same-origin", cache: "no-store", redirect: "error" });
  if (!answer.ok) throw await problem(answer);
  onOpen();
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  // A page in the back/forward cache would keep the connection.
  addEventListener("pagehide", () => reader.cancel().catch(() => {}), { once: true, signal });
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) break;
    const all = (rest + value).split("\n");
    rest = all.pop();
    if (all.length) onLines(all);
  }
  if (rest) onLines([rest]);
}

// Milliseconds between polls. A hidden tab only keeps the count in its title current.
const pause = { visible: 1000, hidden: 30000, afterFailure: 3000 };
// A poll without an answer after `late` means that the page is not live. A slow link still gets until `abandoned`.
const late = 5000;
const abandoned = 30000;

// follow polls the hub for changes, and calls on with: sites, board, bye, open, lost. A browser has six HTTP/1.1
// connections to the hub for all its tabs, so an event stream for each tab would block the seventh.
export function follow(after, on) {
  let position = after;
  let scope = ""; // what the user may see, as of the last answer
  let state = "";
  let timer = 0;
  let request = null;
  const report = (now) => { if (state !== now) on(state = now); };
  const stop = () => { request?.abort(); request = null; clearTimeout(timer); };

  async function poll() {
    stop();
    const mine = request = new AbortController();
    timer = setTimeout(() => report("lost"), late);
    const signal = AbortSignal.any([mine.signal, AbortSignal.timeout(abandoned)]);
    const answer = await call(`/ui/events?${new URLSearchParams({ after: position, poll: scope })}`, { signal }).catch((err) => err);
    if (request !== mine) return;
    stop();
    const failed = answer instanceof Error;
    timer = setTimeout(poll, document.hidden ? pause.hidden : failed ? pause.afterFailure : pause.visible);
    if (failed) { if (answer.status === 403) on("bye"); else report("lost"); return; }
    if (answer.sites?.again) state = ""; // the hub may have restarted with another version, which "open" checks
    ({ position, scope } = answer);
    report("open");
    if (answer.sites) on("sites", answer.sites);
    if (answer.board) on("board", answer.board);
  }

  const shown = () => { if (!document.hidden) poll(); };
  document.addEventListener("visibilitychange", shown);
  poll();
  return {
    close() { stop(); document.removeEventListener("visibilitychange", shown); },
    restart(from) { position = from; poll(); },
  };
}

// All sites on one canvas. Each status has a shape of its own besides its colour, as soon as cells are large enough for one.

import { h } from "./dom.js";
import { count, healths, healthWords, rank } from "./format.js";
import { place } from "./layout.js";

const finger = 24; // pixels

export class Grid {
  // onOpen(row) is called for Enter and clicks, onPick(row) for a finger that is wider than a cell: it means all that look like this one.
  // describe(row) gives the lines of the note beside the pointer.
  constructor({ onOpen, onPick, describe }) {
    this.onOpen = onOpen;
    this.onPick = onPick;
    this.describe = describe;
    this.canvas = h("canvas", { class: "grid", tabindex: 0, role: "application", "aria-roledescription": "grid of sites", "aria-describedby": "grid-help grid-said" });
    this.note = h("div", { class: "note", hidden: true, "aria-hidden": "true" });
    this.said = h("div", { class: "unseen", id: "grid-said", "aria-live": "polite" });
    this.element = h("div", { class: "grid-box", data: { keep: "" } }, this.canvas, this.note, this.said,
      h("p", { class: "unseen", id: "grid-help" }, "Arrow keys move between sites, Enter opens a site, and Escape leaves the grid. The Table button lists the same sites."));
    this.groups = [];
    this.cursor = -1; // row
    this.frame = 0;
    this.canvas.addEventListener("pointermove", (e) => { if (e.pointerType !== "touch") this.point(this.at(e.offsetX, e.offsetY), e); });
    this.canvas.addEventListener("pointerleave", () => this.point(-1));
    this.canvas.addEventListener("click", (e) => this.click(e));
    this.canvas.addEventListener("keydown", (e) => this.key(e));
    this.canvas.addEventListener("blur", () => this.point(-1));
    this.watch = new ResizeObserver(() => this.later());
    this.watch.observe(this.element);
  }

  close() { this.watch.disconnect(); cancelAnimationFrame(this.frame); }

  later() {
    cancelAnimationFrame(this.frame);
    this.frame = requestAnimationFrame(() => this.draw());
  }

  // show takes groups of {name, rows, loud}: the first rows of each, as many as loud says, are drawn larger. paint says what a row looks like.
  show({ fleet, groups, headed, paint, height }) {
    Object.assign(this, { fleet, groups, headed, paint, room: height });
    this.draw();
  }

  draw() {
    if (!this.fleet) return;
    const width = this.element.clientWidth;
    if (!width) return;
    this.plan = place(this.groups.map((g) => ({ count: g.rows.length, loud: g.loud })), width, this.room(), this.headed ? 30 * this.paint.text.scale : 0);
    const { height, heads, blocks } = this.plan;
    const scale = Math.min(3, devicePixelRatio || 1);
    const w = Math.round(width * scale);
    const hh = Math.round(Math.max(height, 1) * scale);
    if (this.canvas.width !== w || this.canvas.height !== hh) {
      this.canvas.width = w;
      this.canvas.height = hh;
      this.canvas.style.width = `${width}px`;
      this.canvas.style.height = `${Math.max(height, 1)}px`;
    }
    const g = this.canvas.getContext("2d", { alpha: true });
    g.setTransform(scale, 0, 0, scale, 0, 0);
    g.clearRect(0, 0, width, height);
    for (const b of blocks) {
      const { rows } = this.groups[b.group];
      const alike = new Map(); // places by look, as x, y, x, y...
      for (let n = 0; n < b.count; n++) {
        const look = this.paint.of(rows[b.from + n]);
        let list = alike.get(look);
        if (!list) alike.set(look, (list = []));
        list.push(b.x + (n % b.columns) * b.cell, b.y + Math.floor(n / b.columns) * b.cell);
      }
      for (const [look, list] of alike) shapes(g, this.paint.looks[look], list, b.cell);
    }
    for (const head of heads) this.heading(g, head);
    this.mark(g);
    this.canvas.setAttribute("aria-label", `${count(this.groups.reduce((a, x) => a + x.rows.length, 0))} sites`);
  }

  heading(g, head) {
    const group = this.groups[head.group];
    const style = this.paint.text;
    const number = count(group.rows.length);
    const soft = `500 ${12 * style.scale}px ${style.font}`;
    const y = head.y + 17 * style.scale;
    g.textBaseline = "alphabetic";
    g.font = soft;
    const tail = g.measureText(number).width;
    g.font = `600 ${13 * style.scale}px ${style.font}`;
    g.fillStyle = style.ink;
    let name = group.name;
    while (name.length > 4 && g.measureText(name).width > head.width - tail - 14) name = `${name.slice(0, -2).trimEnd()}…`;
    g.fillText(name, head.x, y);
    const at = head.x + g.measureText(name).width + 8;
    g.font = soft;
    g.fillStyle = style.soft;
    g.fillText(number, at, y);
  }

  // where returns a row's place: its rectangle, its group and its number there.
  where(row) {
    for (let group = 0; group < this.groups.length; group++) {
      const n = this.groups[group].rows.indexOf(row);
      if (n < 0) continue;
      const b = this.plan.blocks.find((x) => x.group === group && n >= x.from && n < x.from + x.count);
      if (!b) return null;
      return { group, n, cell: b.cell, x: b.x + ((n - b.from) % b.columns) * b.cell, y: b.y + Math.floor((n - b.from) / b.columns) * b.cell };
    }
    return null;
  }

  mark(g) {
    const at = this.cursor < 0 ? null : this.where(this.cursor);
    if (!at) return;
    g.lineWidth = 2;
    g.strokeStyle = this.paint.text.ink;
    g.strokeRect(at.x - 1.5, at.y - 1.5, at.cell + 2, at.cell + 2);
  }

  // at returns the row at a place, or -1.
  at(x, y) {
    for (const b of this.plan?.blocks ?? []) {
      const c = Math.floor((x - b.x) / b.cell);
      const n = Math.floor((y - b.y) / b.cell) * b.columns + c;
      if (c >= 0 && c < b.columns && n >= 0 && n < b.count) return this.groups[b.group].rows[b.from + n];
    }
    return -1;
  }

  point(row, e) {
    const changed = row !== this.cursor;
    this.cursor = row;
    if (changed) {
      this.later();
      this.canvas.style.cursor = row >= 0 ? "pointer" : "default";
      this.note.hidden = row < 0;
      if (row >= 0) {
        const lines = this.describe(row);
        this.note.replaceChildren(...lines);
        this.said.textContent = lines.map((l) => l.textContent).join(", ");
      }
    }
    if (row < 0) return;
    const at = this.where(row);
    if (!at) { this.note.hidden = true; return; }
    const x = e ? e.offsetX : at.x;
    const y = e ? e.offsetY : at.y;
    const width = this.element.clientWidth;
    const noteWidth = Math.min(280, this.note.offsetWidth || 240);
    this.note.style.left = `${Math.max(0, Math.min(x + 14, width - noteWidth))}px`;
    this.note.style.top = `${y + 20}px`;
  }

  click(e) {
    const row = this.at(e.offsetX, e.offsetY);
    if (row < 0) return;
    if (e.pointerType === "touch" && this.where(row).cell < finger) this.onPick(row); else this.onOpen(row, e);
  }

  key(e) {
    if (e.key === "Enter" && this.cursor >= 0) { this.onOpen(this.cursor, e); return; }
    if (e.key === "Escape" && this.cursor >= 0) { this.point(-1); e.stopPropagation(); return; }
    if (!["ArrowLeft", "ArrowRight", "ArrowUp", "ArrowDown", "Home", "End"].includes(e.key) || e.ctrlKey || e.metaKey || e.altKey) return;
    e.preventDefault();
    const at = this.cursor >= 0 ? this.where(this.cursor) : null;
    this.point(at ? this.next(at, e.key) : this.groups.find((g) => g.rows.length)?.rows[0] ?? -1);
  }

  // next returns the row to which a key leads from a place. At the end of a group it is the next group's first.
  next({ group, n, x, y, cell }, key) {
    const { rows } = this.groups[group];
    if (key === "Home") return rows[0];
    if (key === "End") return rows[rows.length - 1];
    const down = key === "ArrowDown";
    if (down || key === "ArrowUp") {
      const row = this.at(x + cell / 2, down ? y + cell + 1 : y - 1);
      if (row >= 0) return row;
    }
    const on = down || key === "ArrowRight";
    const to = on ? n + 1 : n - 1;
    if (key !== "ArrowUp" && !down && to >= 0 && to < rows.length) return rows[to];
    const other = this.groups[on ? group + 1 : group - 1]?.rows;
    return other ? other[on ? 0 : other.length - 1] : rows[on ? rows.length - 1 : 0];
  }
}

// shapes paints cells that look the same.
function shapes(g, look, list, cell) {
  const gap = cell >= 28 ? 4 : cell >= 12 ? 2 : cell >= 5 ? 1 : 0.5;
  const s = cell - gap;
  g.fillStyle = look.colour;
  g.strokeStyle = look.colour;
  const shape = (cell < 5 && look.shape !== "dot") || (cell < 12 && look.shape === "alarm") ? "square" : look.shape;
  // Rectangles one by one: a path of ten thousand of them takes far longer to fill than to draw.
  if (shape === "square" && cell < 9) {
    for (let i = 0; i < list.length; i += 2) g.fillRect(list[i], list[i + 1], s, s);
    return;
  }
  if (shape === "hollow") {
    const t = cell >= 10 ? Math.max(2, Math.round(s / 9)) : 1;
    for (let i = 0; i < list.length; i += 2) {
      const x = list[i];
      const y = list[i + 1];
      g.fillRect(x, y, s, t); g.fillRect(x, y + s - t, s, t); g.fillRect(x, y + t, t, s - 2 * t); g.fillRect(x + s - t, y + t, t, s - 2 * t);
    }
    return;
  }
  if (shape === "alarm") { // an exclamation mark, cut out
    const t = Math.max(2, Math.round(s / 7));
    const middle = Math.round((s - t) / 2);
    for (let i = 0; i < list.length; i += 2) {
      const x = list[i];
      const y = list[i + 1];
      g.fillRect(x, y, s, s);
      g.clearRect(x + middle, y + Math.round(s * 0.2), t, Math.round(s * 0.36));
      g.clearRect(x + middle, y + Math.round(s * 0.68), t, t);
    }
    return;
  }
  g.beginPath();
  for (let i = 0; i < list.length; i += 2) {
    const x = list[i];
    const y = list[i + 1];
    switch (shape) {
      case "slash": {
        const t = cell >= 10 ? Math.max(2, Math.round(s / 9)) : 1.2;
        g.rect(x, y, s, t); g.rect(x, y + s - t, s, t); g.rect(x, y + t, t, s - 2 * t); g.rect(x + s - t, y + t, t, s - 2 * t);
        g.moveTo(x, y + s); g.lineTo(x + s - t * 1.2, y); g.lineTo(x + s, y); g.lineTo(x + t * 1.2, y + s); g.closePath(); // clockwise, as the frame
        break;
      }
      case "round": g.moveTo(x + s, y + s / 2); g.arc(x + s / 2, y + s / 2, s / 2, 0, 7); break;
      case "pointer": g.moveTo(x + s, y); g.lineTo(x, y + s / 2); g.lineTo(x + s, y + s); g.closePath(); break; // to the left: back
      case "notch": { const half = Math.round(s / 2); g.rect(x, y, half, s); g.rect(x, y + s - half, s, half); break; } // a piece is missing
      case "dot": { const r = Math.max(0.8, s / 5); g.moveTo(x + s / 2 + r, y + s / 2); g.arc(x + s / 2, y + s / 2, r, 0, 7); break; }
      case "cross": { const t = Math.max(1, s / 6); g.rect(x, y + s / 2 - t / 2, s, t); g.rect(x + s / 2 - t / 2, y, t, s); break; }
      default: if (cell >= 9 && g.roundRect) g.roundRect(x, y, s, s, Math.min(6, s / 5)); else g.rect(x, y, s, s);
    }
  }
  g.fill();
}

// shapes of the healths.
const healthShapes = { healthy: "square", changing: "round", failing: "alarm", away: "hollow", lost: "slash", new: "dot", revoked: "cross", back: "pointer", short: "notch" };

// painter gives each row its look: by health, by release, or by how long ago a site was heard of. looks are in the order in which the grid
// shows them; term is the filter for a look, and loud ones are drawn larger.
export function painter(fleet, by, releases) {
  const style = getComputedStyle(document.documentElement);
  const v = (name) => style.getPropertyValue(name).trim();
  const text = { ink: v("--ink"), soft: v("--ink-3"), font: getComputedStyle(document.body).fontFamily, scale: parseFloat(style.fontSize) / 16 };
  if (by === "release") {
    // The newest release stands out from the one before it, which most sites have while it is on its way; what is much older is all the same.
    // Order of names is order of time.
    const known = [...new Set([...releases, ...fleet.current.values])].sort().reverse();
    const ramp = [v("--accent"), v("--healthy-cell"), v("--away"), v("--lost"), v("--failing")];
    const forms = ["square", "square", "hollow", "slash", "alarm"];
    const at = new Map(known.map((name, i) => [name, Math.min(i, ramp.length)]));
    const of = fleet.current.values.map((name) => at.get(name));
    return {
      text,
      looks: [...ramp.map((colour, i) => ({ colour, shape: forms[i], label: known[i], term: { kind: "at", value: known[i] } })), { colour: v("--revoked"), shape: "cross", label: "older" }, { colour: v("--new"), shape: "dot", label: "none yet" }],
      of: (i) => (fleet.current.of[i] < 0 ? ramp.length + 1 : of[fleet.current.of[i]]),
    };
  }
  if (by === "seen") {
    const now = Date.now() / 1000;
    return {
      text,
      looks: [["more than a day ago", "--failing", "alarm"], ["less than a day ago", "--lost", "slash"], ["less than an hour ago", "--away", "hollow"], ["less than 10 minutes ago", "--changing", "round"], ["never connected", "--new", "dot"], ["connected", "--healthy-cell", "square"]]
        .map(([label, colour, shape]) => ({ label, colour: v(colour), shape })),
      of: (i) => {
        if (fleet.flags[i] & 1) return 5;
        if (fleet.health[i] === 5) return 4;
        const age = now - fleet.since[i];
        return age < 600 ? 3 : age < 3600 ? 2 : age < 86400 ? 1 : 0;
      },
    };
  }
  const looks = [];
  healths.forEach((name, i) => {
    looks[rank[i]] = { label: healthWords[name], colour: v(name === "healthy" ? "--healthy-cell" : `--${name}`), shape: healthShapes[name], term: { kind: "health", value: name }, loud: ["failing", "lost", "short"].includes(name) };
  });
  return { text, looks, of: (i) => rank[fleet.health[i]] };
}

// swatch draws a look in a legend, as the grid does.
export function swatch(look) {
  const canvas = h("canvas", { class: "swatch", width: 56, height: 56, "aria-hidden": "true", data: { keep: "" } });
  const g = canvas.getContext("2d");
  g.scale(4, 4);
  shapes(g, look, [1, 1], 12);
  return canvas;
}

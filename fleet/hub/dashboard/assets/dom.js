// Elements without markup: whatever comes from outside can only become text.

import { sortable } from "./sort.js";

const SVG = "http://www.w3.org/2000/svg";

// h makes an element. Properties: "class", "text", "on" (listeners), "data" (dataset), everything else is an attribute; null and false leave it out.
export function h(tag, props, ...children) {
  const svg = tag === "svg" || tag === "path" || tag === "circle" || tag === "rect";
  const el = svg ? document.createElementNS(SVG, tag) : document.createElement(tag);
  for (const [key, value] of Object.entries(props ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (key === "on") for (const [name, f] of Object.entries(value)) el.addEventListener(name, f);
    else if (key === "data") Object.assign(el.dataset, value);
    else if (key === "vars") for (const [name, v] of Object.entries(value)) el.style.setProperty(name, v);
    else el.setAttribute(key, value === true ? "" : String(value));
  }
  add(el, children);
  if (el instanceof HTMLTableElement && el.classList.contains("rows")) sortable(el);
  if (tag === "pre") el.tabIndex = 0; // long lines scroll, which must work by keyboard too
  return el;
}

function add(el, children) {
  for (const child of children) {
    if (Array.isArray(child)) add(el, child);
    else if (child instanceof Node) el.append(child);
    else if (child !== null && child !== undefined && child !== false) el.append(String(child));
  }
}

// morph brings the children of an element to new ones with as few changes as it can: focus, scrolling and open details stay.
export function morph(el, ...children) {
  const now = document.createDocumentFragment();
  add(now, children);
  morphChildren(el, now);
}

function morphChildren(el, now) {
  const wanted = [...now.childNodes];
  let at = el.firstChild;
  for (const want of wanted) {
    const key = want.dataset?.key;
    if (key !== undefined && at && at.dataset?.key !== key) {
      const there = [...el.children].find((c) => c.dataset.key === key);
      if (there) { el.insertBefore(there, at); at = there; }
    }
    if (at && at.nodeType === want.nodeType && at.nodeName === want.nodeName && at.dataset?.key === key) {
      const next = at.nextSibling;
      if (at.nodeType === Node.TEXT_NODE) { if (at.data !== want.data) at.data = want.data; } else morphElement(at, want);
      at = next;
    } else {
      el.insertBefore(want, at);
    }
  }
  while (at) { const next = at.nextSibling; at.remove(); at = next; }
}

function morphElement(el, want) {
  if (el.dataset.keep !== undefined && want.dataset.keep !== undefined) return; // looks after itself
  for (const { name } of [...el.attributes]) if (!want.hasAttribute(name) && !(name === "open" && el.nodeName === "DETAILS")) el.removeAttribute(name);
  for (const { name, value } of [...want.attributes]) {
    if (name === "style" || (name === "open" && el.nodeName === "DETAILS")) continue;
    if (el.getAttribute(name) !== value) el.setAttribute(name, value);
  }
  for (const name of [...want.style]) {
    const value = want.style.getPropertyValue(name);
    if (el.style.getPropertyValue(name) !== value) el.style.setProperty(name, value);
  }
  if (el.nodeName === "SELECT" || el.nodeName === "INPUT" || el.nodeName === "TEXTAREA") {
    if (document.activeElement !== el && el.nodeName !== "SELECT" && el.value !== want.value) el.value = want.value;
  }
  morphChildren(el, want);
}

// icon draws one of a few line icons.
const icons = {
  fleet: ["M4 4h6v6H4z", "M14 4h6v6h-6z", "M4 14h6v6H4z", "M14 14h6v6h-6z"],
  rollout: ["M4 18V6", "M4 7h9v4H4z", "M4 14h15v4H4z"],
  apps: ["M12 3l8 4.5v9L12 21l-8-4.5v-9z", "M12 12l8-4.5", "M12 12v9", "M12 12L4 7.5"],
  branch: ["M7 3v18", "M17 9c0 5-10 3-10 8", "M17 4a2.5 2.5 0 100 5 2.5 2.5 0 000-5z"],
  bell: ["M6 17v-6a6 6 0 0112 0v6", "M4 17h16", "M10 20.5h4"],
  enrol: ["M4 20V9l8-5 8 5v11z", "M12 10.5v6", "M9 13.5h6"],
  audit: ["M6 3h12v18H6z", "M9 8h6", "M9 12h6", "M9 16h3"],
  theme: ["M12 3v2", "M12 19v2", "M5 12H3", "M21 12h-2", "M12 8a4 4 0 100 8 4 4 0 000-8z", "M5.6 5.6L7 7", "M17 17l1.4 1.4", "M5.6 18.4L7 17", "M17 7l1.4-1.4"],
  out: ["M14 4h5v16h-5", "M4 12h11", "M11 8l4 4-4 4"],
  keys: ["M3 6h18v12H3z", "M7 10h.01", "M11 10h.01", "M15 10h.01", "M8 14h8"],
  search: ["M11 4a7 7 0 100 14 7 7 0 000-14z", "M16.5 16.5L21 21"],
  calm: ["M3 15c2.5 0 2.5-2 4.5-2s2 2 4.5 2 2.5-2 4.5-2 2 2 4.500 2", "M12 3a4 4 0 013.900 5", "M7 19h10"],
  done: ["M5 12.5l4.500 4.500L19 7.500"], wall: ["M4 9V4h5", "M15 4h5v5", "M20 15v5h-5", "M9 20H4v-5"],
  pause: ["M8 5v14", "M16 5v14"], play: ["M8 5l11 7-11 7z"], next: ["M5 5l9 7-9 7z", "M19 5v14"], back: ["M9 7L4 12l5 5", "M4 12h10a6 6 0 016 6"],
};
export function icon(name) {
  return h("svg", { viewBox: "0 0 24 24", fill: "none", stroke: "currentColor", "stroke-width": 1.8, "stroke-linecap": "round", "stroke-linejoin": "round", "aria-hidden": "true" },
    icons[name].map((d) => h("path", { d })));
}

// ring is the mark of atoll: islands around a lagoon.
export function ring() {
  const dots = [[12, 4, 2.5], [17.6, 6.6, 1.700], [19.700, 12.200, 2.300], [17, 17.600, 1.600], [11.400, 19.600, 2.200], [6.200, 17, 1.800], [4.300, 11.600, 1.500], [6.600, 6.600, 2]];
  return h("svg", { viewBox: "0 0 24 24", fill: "currentColor", "aria-hidden": "true" }, dots.map(([cx, cy, r]) => h("circle", { cx, cy, r })));
}

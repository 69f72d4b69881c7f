// Sorting for every table.rows. h() passes each new table through sortable, so a live update arrives in the chosen
// order and morph only moves the rows that changed. A cell's value is its data-sort, its <time>, or else its text.
// A table with data-paged shows only some of its rows: its page sorts them with orderOf, and redraws on "atoll:sort".

/** @typedef {{column: string, descending: boolean}} Order */
/** @typedef {number | string | null} Value null is a blank cell */

/** @type {Map<string, Order>} */
const orders = new Map();

/** The first heading names a table, because later columns come and go with the data. @param {string} heading */
const tableKey = (heading) => `${location.pathname} ${heading}`;

/** @param {string} firstHeading @returns {Order | undefined} the order that the user chose for a table of this page */
export const orderOf = (firstHeading) => orders.get(tableKey(firstHeading));

const natural = new Intl.Collator("en", { numeric: true, sensitivity: "base" });

/**
 * Returns the items in order. Blanks come last in both directions, and equal items keep their order.
 * @template T @param {T[]} items @param {Value[]} values one for each item @param {boolean} descending
 */
export function sorted(items, values, descending) {
  const sign = descending ? -1 : 1;
  return items.map((_, i) => i).sort((i, j) => {
    const a = values[i];
    const b = values[j];
    if (a === null || b === null || a === b) return Number(a === null) - Number(b === null);
    return sign * (typeof a === "number" && typeof b === "number" ? a - b : natural.compare(String(a), String(b)));
  }).map((i) => items[i]);
}

/** @type {Record<string, number>} */
const units = {
  ms: 0.001, s: 1, m: 60, min: 60, h: 3600, d: 86400,
  B: 1, kB: 1e3, MB: 1e6, GB: 1e9, TB: 1e12, Ki: 2 ** 10, Mi: 2 ** 20, Gi: 2 ** 30, Ti: 2 ** 40,
};
const months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const amount = /(\d[\d,]*(?:\.\d+)?)(?: ?(min|ms|[smhd]|[kMGT]?B|[KMGT]i)B?(?![a-z]) ?|(?![\w.:-]))/gy;

/**
 * Reads the number, size, duration or time at the start of a text, as format.js writes them.
 * @param {string} text @param {number} now
 */
function quantity(text, now) {
  if (text.startsWith("just now")) return now;
  const date = /^(\d\d?) ([A-Z][a-z]{2})t? (\d{4})(?:(?:,| at) (\d\d):(\d\d)(?::(\d\d))?)?/.exec(text);
  if (date) {
    const [, day, , year, hour, minute, second] = date.map((part) => Number(part ?? 0));
    return new Date(year, months.indexOf(date[2]), day, hour, minute, second).getTime();
  }
  const unsigned = text.replace(/^[-−+]/, "");
  const parts = [...unsigned.matchAll(amount)];
  if (!parts.length) return NaN;
  const sum = parts.reduce((n, [, digits, unit]) => n + Number(digits.replaceAll(",", "")) * (units[unit] ?? 1), 0);
  if (unsigned.slice(parts.map(([all]) => all).join("").length).startsWith("ago")) return now - sum * 1000;
  return /^[-−]/.test(text) ? -sum : sum;
}

/** @param {Node} node @returns {string} the text, with a space between elements */
const textOf = (node) => (node instanceof Text ? node.data : ` ${[...node.childNodes].map(textOf).join("")} `);

/** @param {HTMLTableRowElement} row @param {number} column */
function cellText(row, column) {
  let end = 0;
  const cell = [...row.cells].find((c) => (end += c.colSpan) > column);
  if (!cell) return "";
  const time = Date.parse(cell.querySelector("time")?.dateTime ?? "");
  return cell.dataset.sort ?? (Number.isNaN(time) ? textOf(cell).replace(/\s+/g, " ").trim() : String(time));
}

/**
 * A column with more words than quantities is text, such as hashes of which one has only digits.
 * @param {string[]} texts
 */
function valuesOf(texts) {
  const now = Date.now();
  const filled = texts.map((text) => (["", "–", "never"].includes(text) ? null : text));
  const numbers = filled.map((text) => (text === null ? NaN : quantity(text, now)));
  const numeric = 2 * numbers.filter((n) => !Number.isNaN(n)).length >= filled.filter((text) => text !== null).length;
  return numeric ? numbers.map((n) => (Number.isNaN(n) ? null : n)) : filled;
}

/** @param {HTMLTableElement} table */
const headings = (table) => [...(table.tHead?.rows[0]?.cells ?? [])];
/** @param {Element | undefined} heading */
const nameOf = (heading) => heading?.textContent?.trim() ?? "";

/** @param {HTMLTableElement} table */
function arrange(table) {
  const heads = headings(table);
  const order = orderOf(nameOf(heads[0]));
  const column = heads.findIndex((th) => nameOf(th) === order?.column);
  heads.forEach((th, i) => {
    if (i === column) th.setAttribute("aria-sort", order?.descending ? "descending" : "ascending");
    else th.removeAttribute("aria-sort");
  });
  if (table.dataset.paged !== undefined) return;
  for (const body of table.tBodies) {
    // A row of one wide cell holds the details of the row above, and moves with that row.
    /** @type {HTMLTableRowElement[][]} */
    let groups = [];
    for (const row of [...body.rows].sort((a, b) => Number(a.dataset.position) - Number(b.dataset.position))) {
      if (groups.length && row.cells.length === 1 && row.cells[0].colSpan > 1) groups[groups.length - 1].push(row);
      else groups.push([row]);
    }
    if (order && column >= 0) groups = sorted(groups, valuesOf(groups.map(([row]) => cellText(row, column))), order.descending);
    body.append(...groups.flat());
  }
}

/** Turns a new table's headings into buttons, and sorts its rows. @param {HTMLTableElement} table */
export function sortable(table) {
  const heads = headings(table);
  for (const th of heads) {
    if (!nameOf(th) || th.querySelector(".unseen, a, button, input")) continue;
    const button = Object.assign(document.createElement("button"), { type: "button", className: "sort" });
    button.append(...th.childNodes);
    th.append(button);
  }
  [...table.rows].forEach((row, i) => { row.dataset.position = String(i); });
  if (orderOf(nameOf(heads[0]))) arrange(table);
}

// Each press goes one step: ascending, descending, and back to the page's own order.
document.addEventListener("click", (e) => {
  const button = e.target instanceof Element ? e.target.closest("th > button.sort") : null;
  const table = button?.closest("table");
  if (!button || !table) return;
  const key = tableKey(nameOf(headings(table)[0]));
  const column = nameOf(button);
  const before = orders.get(key);
  if (before?.column === column && before.descending) orders.delete(key);
  else orders.set(key, { column, descending: before?.column === column });
  for (const other of document.querySelectorAll("table")) {
    if (other.matches(".rows") && tableKey(nameOf(headings(other)[0])) === key) arrange(other);
  }
  table.dispatchEvent(new Event("atoll:sort", { bubbles: true }));
});

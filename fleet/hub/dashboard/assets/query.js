// Selects, groups and counts sites by the terms of a filter (terms.js). Pure functions.

import { healths } from "./format.js";
import { FilterError, integer, parse, same, write } from "./terms.js";

export { parse, write };

// read is parse for text that a user is still typing: it returns {terms, error}.
export function read(text, fleet) {
  try { return { terms: parse(text, (key) => !!fleet?.labels.has(key)), error: null }; } catch (error) {
    if (error instanceof FilterError) return { terms: [], error };
    throw error;
  }
}

// toggle adds a term, or takes it away when it is there. Of one label, of health and of cause only one value makes sense.
export function toggle(text, term) {
  const { terms } = read(text);
  const there = terms.some((t) => same(t, term));
  const others = terms.filter((t) => !(t.kind === term.kind && t.key === term.key && t.kind !== "name"));
  return write(there ? others : [...others, term]);
}

export const has = (text, term) => read(text).terms.some((t) => same(t, term));

// select returns the rows that all terms take. sitesWith(text) is the set of the sites' names that run such an image.
export function select(fleet, terms, sitesWith) {
  const n = fleet.names.length;
  let rows = new Int32Array(n);
  for (let i = 0; i < n; i++) rows[i] = i;
  for (const t of terms) rows = rows.filter(test(fleet, t, sitesWith));
  return rows;
}

// columnTest tests each distinct value once. A site without a value matches only a negated term.
function columnTest(column, matches, not) {
  if (!column) return () => !!not;
  const wanted = [!!not, ...column.values.map((v) => matches(v) !== !!not)];
  return (i) => wanted[column.of[i] + 1];
}

function labelMatches({ op, value, values = [value] }) {
  if (op === "exists") return () => true;
  if (!op) return (v) => values.includes(v);
  return (v) => integer(v) !== null && (op === ">" ? integer(v) > integer(value) : integer(v) < integer(value));
}

function test(fleet, t, sitesWith) {
  switch (t.kind) {
    case "name": { const text = t.value.toLowerCase(); return (i) => fleet.lower[i].includes(text); }
    case "health": {
      if (t.value === "connected") return (i) => fleet.flags[i] & 1;
      // A site that is offline for too long is offline too.
      const wanted = healths.map((name) => name === t.value || (name === "lost" && t.value === "away"));
      return (i) => wanted[fleet.health[i]];
    }
    case "at": return columnTest(fleet.current, (v) => v === t.value);
    case "to": return columnTest(fleet.desired, (v) => v === t.value);
    case "cause": return columnTest(fleet.cause, (v) => v.replaceAll('"', "") === t.value, t.not); // a term cannot hold quotes
    case "image": { const names = sitesWith(t.value); return (i) => names.has(fleet.names[i]); }
    default: return columnTest(fleet.labels.get(t.key), labelMatches(t), t.not);
  }
}

// group splits rows by what a key says of them: health, current, desired, cause, or a label. Groups are in natural order.
const natural = new Intl.Collator("en", { numeric: true, sensitivity: "base" });
export function group(fleet, rows, by) {
  if (!by) return [{ name: "", rows }];
  const names = by === "health" ? healths : null;
  const column = by === "health" ? { values: names, of: fleet.health } : by === "current" || by === "desired" || by === "cause" ? fleet[by] : fleet.labels.get(by);
  if (!column) return [{ name: "", rows }];
  const sizes = new Int32Array(column.values.length + 1);
  for (const i of rows) sizes[column.of[i] + 1]++;
  const parts = Array.from(sizes, (n) => (n ? new Int32Array(n) : null));
  const fill = new Int32Array(sizes.length);
  for (const i of rows) { const g = column.of[i] + 1; parts[g][fill[g]++] = i; }
  const groups = [];
  parts.forEach((p, g) => { if (p) groups.push({ name: g ? column.values[g - 1] : "none", none: !g, rows: p }); });
  if (!names) groups.sort((a, b) => !!a.none - !!b.none || natural.compare(a.name, b.name));
  return groups;
}

// arranged puts rows in the order of what kind() says of them, from 0 to less than kinds; rows of one kind stay in their order.
export function arranged(rows, kind, kinds) {
  const next = new Int32Array(kinds + 1);
  for (const i of rows) next[kind(i) + 1]++;
  for (let k = 1; k <= kinds; k++) next[k] += next[k - 1];
  const out = new Int32Array(rows.length);
  for (const i of rows) out[next[kind(i)]++] = i;
  return out;
}

// tally counts rows by the value of a column; index 0 of the result is "none".
export function tally(of, size, rows) {
  const counts = new Int32Array(size + 1);
  for (const i of rows) counts[of[i] + 1]++;
  return counts;
}

// The syntax of the site filter: Kubernetes label selectors, and the dashboard's own terms. Commas or spaces separate
// terms. A valid selector selects what kubectl would, except that a lone word is part of a name unless it is a label.

import { healths, healthWords } from "./format.js";

/**
 * @typedef {object} Term
 * @property {"name" | "label" | "health" | "at" | "to" | "cause" | "image"} kind
 * @property {string} [key] of a label
 * @property {string} [value]
 * @property {string[]} [values] instead of value, for in and notin
 * @property {"exists" | ">" | "<"} [op] of a label; none compares for equality
 * @property {boolean} [not]
 * @property {boolean} [bare] a name or a label's key, written as a lone word
 */

export class FilterError extends Error {}

const maxLength = 2000;
const labelValue = /^([A-Za-z0-9]([\w.-]{0,61}[A-Za-z0-9])?)?$/;
const domain = /^[a-z0-9]([a-z0-9-]*[a-z0-9])?(\.[a-z0-9]([a-z0-9-]*[a-z0-9])?)*$/;

/** @param {string} key */
function checkKey(key) {
  const [name, prefix, ...more] = key.split("/").reverse();
  const validPrefix = prefix === undefined || (prefix.length <= 253 && domain.test(prefix));
  if (!name || !labelValue.test(name) || !validPrefix || more.length) throw new FilterError(`“${key}” is not a label's key.`);
  return key;
}

/** @param {string} text @returns {bigint | null} the number, if Kubernetes compares the text as one */
export function integer(text) {
  const n = /^[+-]?\d+$/.test(text) ? BigInt(text) : null;
  return n !== null && n === BigInt.asIntN(64, n) ? n : null;
}

/** @param {string} text */
const dashed = (text) => text.toLowerCase().replaceAll(" ", "-");
/** What is: takes for each health: the legend's word. */
const spellings = new Map(Object.entries(healthWords).map(([health, word]) => [health, dashed(word)]));
const states = [...spellings.values(), "connected"];

/** @param {string} word @returns {Term} */
function stateTerm(word) {
  const value = healths.includes(word) ? word : [...spellings].find(([, s]) => s === word)?.[0] ?? word;
  if (value !== "connected" && !healths.includes(value)) throw new FilterError(`“${word}” is not a state. Write is: and one of ${states.join(", ")}.`);
  return { kind: "health", value };
}

/** @param {string} prefix @param {string} value @returns {Term} */
function prefixed(prefix, value) {
  if (!["is", "at", "to", "image", "has"].includes(prefix)) throw new FilterError(`“${prefix}:” is unknown. Write is:, at:, to:, image: or has:.`);
  if (!value) throw new FilterError(`“${prefix}:” needs a value.`);
  if (prefix === "is") return stateTerm(dashed(value));
  if (prefix === "has") return { kind: "label", key: checkKey(value), op: "exists" };
  return { kind: /** @type {"at" | "to" | "image"} */ (prefix), value };
}

/** @param {string} token */
const unquote = (token) => token.replaceAll('"', "");
/** @param {string} token */
const isWord = (token) => /^[^=!(),<>]/.test(token);

/**
 * @param {string} text
 * @param {(key: string) => boolean} isLabel whether some site has a label with this key
 * @returns {Term[]}
 * @throws {FilterError}
 */
export function parse(text, isLabel = () => false) {
  if (text.length > maxLength) throw new FilterError(`A filter has at most ${maxLength} characters.`);
  if (text.split('"').length % 2 === 0) throw new FilterError("A quotation mark is not closed.");
  const tokens = [...text.matchAll(/(\s*)([=!]=|[=!(),<>]|(?:[^\s=!(),<>"]|"[^"]*")+)/g)];
  let at = 0;
  const peek = () => tokens[at]?.[2] ?? "";
  const take = () => tokens[at++][2];
  /** @param {string} what */
  const expected = (what) => new FilterError(`Expected ${what}${at ? ` after “${tokens[at - 1][2]}”` : ""}${peek() ? `, but found “${peek()}”` : ""}.`);

  /** A missing value is the empty one, as in Kubernetes. @param {string[]} ends @param {boolean} free any text will do */
  function value(ends, free = false) {
    if (ends.includes(peek())) return "";
    if (!isWord(peek())) throw expected("a value");
    const token = take();
    if (!free && !token.includes('"') && !labelValue.test(token)) throw new FilterError(`“${token}” is not a label's value.`);
    return unquote(token);
  }

  function valueSet() {
    if (peek() !== "(") throw expected("“(”");
    const values = [];
    do { take(); values.push(value([",", ")"])); } while (peek() === ",");
    if (peek() !== ")") throw expected("“,” or “)”");
    take();
    return values;
  }

  /** @returns {Term} */
  function term() {
    const afterComma = tokens[at - 1]?.[2] === ",";
    const not = peek() === "!" && !!take();
    if (!isWord(peek())) throw expected(not ? "a label's key" : "a name or a label");
    const word = take();
    if (not) return { kind: "label", key: checkKey(word), op: "exists", not };
    const [, prefix, rest] = /^([^:"]+):(.*)$/s.exec(word) ?? [];
    if (prefix) return prefixed(prefix, unquote(rest));
    const op = peek();
    if (op === "=" || op === "==" || op === "!=") {
      take();
      if (word === "cause" && (/"[^"]/.test(peek()) || !isLabel(word))) return { kind: "cause", value: value([], true), not: op === "!=" };
      return { kind: "label", key: checkKey(word), value: value(["", ","]), not: op === "!=" };
    }
    if (op === "in" || op === "notin") {
      take();
      return { kind: "label", key: checkKey(word), values: valueSet(), not: op === "notin" };
    }
    if (op === ">" || op === "<") {
      take();
      if (integer(peek()) === null) throw expected("a whole number");
      return { kind: "label", key: checkKey(word), op, value: value([]) };
    }
    if (word.includes('"')) return { kind: "name", value: unquote(word).toLowerCase() };
    if (afterComma || op === ",") return { kind: "label", key: checkKey(word), op: "exists" };
    return isLabel(word) ? { kind: "label", key: word, op: "exists", bare: true } : { kind: "name", value: word, bare: true };
  }

  const terms = [];
  while (at < tokens.length) {
    if (at && peek() === ",") take(); else if (at && !tokens[at][1]) throw expected("a comma or a space");
    terms.push(term());
  }
  return terms;
}

/** @param {string} s */
const quote = (s) => (s && labelValue.test(s) ? s : `"${unquote(s)}"`);

/** @param {Term} term */
function writeTerm({ kind, key, value = "", values, op, not, bare }) {
  if (kind === "name") return bare ? value : `"${value}"`;
  if (kind === "health") return `is:${spellings.get(value) ?? value}`;
  if (kind === "cause") return `cause${not ? "!=" : "="}"${unquote(value)}"`;
  if (kind !== "label") return `${kind}:${/[\s=!(),<>]/.test(value) ? quote(value) : value}`;
  if (op === "exists") return not ? `!${key}` : `has:${key}`;
  if (values) return `${key} ${not ? "notin" : "in"} (${values.map(quote).join(",")})`;
  return `${key}${op ?? (not ? "!=" : "=")}${quote(value)}`;
}

/** write is the inverse of parse. @param {Term[]} terms */
export const write = (terms) => terms.map(writeTerm).join(" ");

/** @param {Term} a @param {Term} b */
export const same = (a, b) => writeTerm(a) === writeTerm(b);

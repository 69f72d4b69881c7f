// The column and the filter for teams, which the lists of apps and rollouts have in a fleet with teams.

import { h } from "./dom.js";

/** @typedef {{team?: string, empty?: boolean}} Owned */

const chosen = () => new URL(location.href).searchParams.get("team");

/**
 * Returns the items of the team that the address names, links that choose a team, and the cells of the column.
 * @template {Owned} T
 * @param {T[]} all
 */
export function byTeam(all) {
  const teams = [...new Set(all.map((item) => item.team ?? ""))].sort();
  const any = teams.some(Boolean);
  const team = teams.includes(chosen() ?? "-") ? chosen() : null;
  /** @param {string} text @param {string | null} value */
  const link = (text, value) => h("a", {
    class: "chip", href: location.pathname + (value === null ? "" : `?team=${encodeURIComponent(value)}`), "aria-current": value === team ? "true" : null,
  }, value === team ? h("b", null, text) : text);
  return {
    items: all.filter((item) => team === null || (item.team ?? "") === team),
    filter: teams.length > 1 ? h("nav", { class: "head-line team-filter", "aria-label": "Teams" }, link("all teams", null), teams.map((t) => link(t || "platform", t))) : null,
    heading: any ? ["Team"] : [],
    cell: (/** @type {T} */ item) => (any ? h("td", { class: "quiet" }, item.team ?? (item.empty ? "" : "platform")) : null),
  };
}

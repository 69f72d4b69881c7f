// The header's links to the pages, and its count of alerts.

import { h, icon } from "./dom.js";
import { count, plural } from "./format.js";

/**
 * @typedef {{enrols?: boolean, part?: boolean, teamOnly?: boolean}} Me
 * @typedef {{firing: number, acknowledged: number, severity?: string}} Summary
 */

const first = [["fleet", "Fleet", "fleet"], ["alerts", "Alerts", "bell"], ["rollouts", "Rollouts", "rollout"], ["apps", "Apps", "apps"]];
// These move into a menu where the header lacks the room.
const others = [["sources", "Sources"], ["availability", "Availability"], ["runs", "Runs"], ["host-updates", "Host updates"], ["regions", "Regions"], ["enrolment", "Enrolment"], ["audit", "Audit"]];

/** @param {string} id @param {...unknown} children */
const link = (id, ...children) => h("a", { href: id === "fleet" ? "/ui/" : `/ui/${id}`, data: { page: id } }, children);

/** @param {Me} me */
export function navigation(me) {
  const dots = h("svg", { viewBox: "0 0 24 24", fill: "currentColor", "aria-hidden": "true" }, [5, 12, 19].map((cx) => h("circle", { cx, cy: 12, r: 1.8 })));
  return h("nav", { class: "pages", "aria-label": "Pages" },
    first.map(([id, text, picture]) => link(id, icon(picture), text, id === "alerts" ? h("span", { class: "alert-count", hidden: true }) : null)),
    me.teamOnly ? link("sources", icon("branch"), "Sources") : h("div", { class: "more" }, h("button", { type: "button", class: "more-button", "aria-expanded": "false", "aria-controls": "more-pages" }, dots, "More"),
      h("div", { id: "more-pages" }, others.filter(([id]) => (id !== "enrolment" || me.enrols) && (id !== "regions" || !me.part)).map(([id, text]) => link(id, text)))));
}

// The wall view hides the header, so it has a count of its own.
export const wallAlerts = () => h("a", { class: "alert-count wall-alerts", href: "/ui/alerts", hidden: true });

/** @param {Summary | undefined} summary */
export function showAlertCount(summary) {
  const { firing, acknowledged, severity } = summary ?? { firing: 0, acknowledged: 0 };
  for (const el of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll(".alert-count"))) {
    el.hidden = !firing;
    el.dataset.severity = severity ?? "acknowledged";
    el.title = `${plural(firing, "alert")} firing, ${count(acknowledged)} acknowledged`;
    el.textContent = el.matches(".wall-alerts") ? plural(firing, "alert") : firing > 99 ? "99+" : String(firing);
  }
}

document.addEventListener("click", (e) => {
  const button = document.querySelector(".more-button");
  button?.setAttribute("aria-expanded", String(button.contains(/** @type {Node} */ (e.target)) && button.ariaExpanded !== "true"));
});
document.addEventListener("keydown", (e) => {
  const open = /** @type {HTMLElement | null} */ (document.querySelector('.more-button[aria-expanded="true"]'));
  if (e.key !== "Escape" || !open) return;
  e.stopImmediatePropagation(); // Escape also leaves a site's page
  open.setAttribute("aria-expanded", "false");
  open.focus();
});

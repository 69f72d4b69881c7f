// How numbers, times and statuses are written.

export const healths = ["healthy", "changing", "failing", "away", "lost", "new", "revoked", "back", "short"];
export const healthWords = {
  healthy: "healthy", changing: "changing", failing: "failing", away: "offline", lost: "offline too long", new: "never connected", revoked: "revoked", back: "rolled back", short: "at risk",
};
// need is the order of healths in legends, in the grid and in tables: what most needs a person first.
const need = ["failing", "lost", "short", "away", "back", "changing", "new", "revoked", "healthy"];
export const rank = healths.map((name) => need.indexOf(name));

const grouped = new Intl.NumberFormat("en-US");
export const count = (n) => grouped.format(n ?? 0);
export const plural = (n, one, many = one + "s") => `${count(n)} ${n === 1 ? one : many}`;

export function span(seconds) {
  const s = Math.max(0, Math.round(seconds));
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min`;
  if (s < 172800) { const m = Math.floor((s % 3600) / 60); return m && s < 36000 ? `${Math.floor(s / 3600)} h ${m} min` : `${Math.floor(s / 3600)} h`; }
  return `${Math.floor(s / 86400)} d`;
}

export function ago(time) {
  if (!time) return "never";
  const s = (Date.now() - new Date(time).getTime()) / 1000;
  return s < 5 ? "just now" : `${span(s)} ago`;
}

// lasting is how long something has been so.
export const lasting = (time) => span((Date.now() - new Date(time).getTime()) / 1000);

export function when(time, zone) {
  if (!time) return "";
  const options = { dateStyle: "medium", timeStyle: "short" };
  try { return new Intl.DateTimeFormat("en-GB", zone ? { ...options, timeZone: zone } : options).format(new Date(time)); } catch { return String(time); }
}

export const short = (digest) => (digest ?? "").replace(/^sha256:/, "").slice(0, 8);
export const percent = (part, whole) => (whole ? Math.floor((100 * part) / whole) : 0);

// human writes the times in a text of the hub as this browser's clock has them.
export const human = (text) => (text ?? "").replace(/\b\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d)?(\.\d+)?Z/g, (t) => when(t));

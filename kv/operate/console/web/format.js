const digits = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, notation: "compact" });
const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { month: "short", day: "numeric" });

/**
 * @param {number|null|undefined} v
 * @param {string} unit
 */
export function formatValue(v, unit) {
  if (v === null || v === undefined) return "–";
  if (v === 0) return "0";
  if (unit === "ms" && v < 1) return `${digits.format(v * 1000)} µs`;
  if (unit === "ms") return v < 1000 ? `${digits.format(v)} ms` : `${digits.format(v / 1000)} s`;
  if (!unit.startsWith("bytes")) return compact.format(v);
  const power = Math.max(0, Math.min(5, Math.floor(Math.log2(v) / 10)));
  return `${digits.format(v / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}${unit.slice(5)}`;
}

/**
 * formatTime formats a moment in the browser's time zone.
 * @param {number} ms
 */
export function formatTime(ms) {
  return `${day.format(ms)}, ${clock.format(ms)}`;
}

/** @param {number} ms */
export function formatMinute(ms) {
  return clock.format(ms).slice(0, 5);
}

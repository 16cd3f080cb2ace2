const digits = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, notation: "compact" });
const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { month: "short", day: "numeric" });
const year = new Intl.DateTimeFormat("en-GB", { year: "numeric" });

/**
 * @param {number|null|undefined} v
 * @param {string} unit
 */
export function formatValue(v, unit) {
  if (v === null || v === undefined) return "–";
  if (unit === "%") return `${v} %`;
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
  const date = year.format(ms) === year.format() ? day.format(ms) : `${day.format(ms)} ${year.format(ms)}`;
  return `${date}, ${clock.format(ms)}`;
}

/** tickSteps are the distances, in milliseconds, that the ticks of a time axis can have. */
export const tickSteps = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440, 2880, 7200].map((minutes) => minutes * 60_000);

/**
 * formatTick returns the hour and the minute, or at midnight the day.
 * @param {number} ms
 */
export function formatTick(ms) {
  const minute = clock.format(ms).slice(0, 5);
  return minute === "00:00" ? day.format(ms) : minute;
}

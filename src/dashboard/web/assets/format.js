// Formats and compares values.

export const UNKNOWN = "–";

/** Sorts node2 before node10. */
export const naturalOrder = new Intl.Collator("en", { numeric: true }).compare;

export const count = new Intl.NumberFormat("en", { maximumFractionDigits: 0 }).format;
export const clock = new Intl.DateTimeFormat(undefined, { timeStyle: "short", hourCycle: "h23" }).format;
export const preciseClock = new Intl.DateTimeFormat(undefined, { timeStyle: "medium", hourCycle: "h23" }).format;
export const date = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" }).format;
export const dateTime = new Intl.DateTimeFormat(undefined, {
  dateStyle: "medium",
  timeStyle: "short",
  hourCycle: "h23",
}).format;

/** @param {number | null} value */
export function bytes(value) {
  if (value === null) return UNKNOWN;
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  const scaled = value / 1024 ** power;
  return `${Number(scaled.toFixed(scaled < 10 ? 1 : 0))} ${units[power]}`;
}

/** @param {number | null} seconds */
export function duration(seconds) {
  if (seconds === null) return UNKNOWN;
  const [minutes, hours, days] = [60, 3600, 86400].map((unit) => Math.floor(seconds / unit));
  if (days > 0) return hours % 24 ? `${days} d ${hours % 24} h` : `${days} d`;
  if (hours > 0) return minutes % 60 ? `${hours} h ${minutes % 60} min` : `${hours} h`;
  return minutes > 0 ? `${minutes} min` : `${Math.floor(seconds)} s`;
}

/** @param {number | null} value */
export function percent(value) {
  return value === null ? UNKNOWN : `${Math.round(value)}%`;
}

/**
 * @param {number} number
 * @param {string} noun
 */
export const nounFor = (number, noun) => (number === 1 ? noun : `${noun}s`);

/**
 * @param {number} number
 * @param {string} noun
 */
export const plural = (number, noun) => `${count(number)} ${nounFor(number, noun)}`;

/**
 * @param {number | null} part
 * @param {number | null} total
 */
export function ratio(part, total) {
  return part === null || !total ? null : part / total;
}

// Times, sizes and quantities as kubectl writes them.

/** @typedef {string | number | Date} Time */

const [MINUTE, HOUR, DAY, YEAR] = [60, 3600, 86_400, 365 * 86_400];
const SECONDS = { s: 1, m: MINUTE, h: HOUR, d: DAY, y: YEAR };
/**
 * Upper bounds and units of `HumanDuration` in k8s.io/apimachinery/pkg/util/duration.
 * @type {[number, keyof typeof SECONDS, (keyof typeof SECONDS)?][]}
 */
const DURATIONS = [
  [2 * MINUTE, "s"],
  [10 * MINUTE, "m", "s"],
  [3 * HOUR, "m"],
  [8 * HOUR, "h", "m"],
  [2 * DAY, "h"],
  [8 * DAY, "d", "h"],
  [2 * YEAR, "d"],
  [8 * YEAR, "y", "d"],
];
const BINARY = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
const DECIMAL = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];

/** @param {number} seconds */
export function duration(seconds) {
  const total = Math.max(0, seconds);
  const [, major = "y", minor] = DURATIONS.find(([bound]) => total < bound) ?? [];
  const rest = minor && Math.floor((total % SECONDS[major]) / SECONDS[minor]);
  return `${Math.floor(total / SECONDS[major])}${major}${rest ? `${rest}${minor}` : ""}`;
}

/**
 * Returns the seconds of a text that `duration` wrote, else NaN.
 * @param {string} text
 */
export function parseDuration(text) {
  if (!/^(\d+[smhdy]){1,2}$/.test(text)) return Number.NaN;
  const parts = [...text.matchAll(/(\d+)(.)/g)];
  return parts.reduce((sum, [, n, unit]) => sum + Number(n) * SECONDS[/** @type {keyof typeof SECONDS} */ (unit)], 0);
}

/** @param {Time | null | undefined} time */
export function age(time, now = Date.now()) {
  const seconds = time ? (now - new Date(time).getTime()) / 1000 : Number.NaN;
  return Number.isNaN(seconds) ? "" : duration(seconds);
}

/**
 * Writes local time as `2026-01-31 14:05:09`.
 * @param {Time | null | undefined} time
 */
export function dateTime(time) {
  const date = new Date(time ?? Number.NaN);
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return local.toJSON()?.slice(0, 19).replace("T", " ") ?? "";
}

/** @param {Time | null | undefined} time */
export function clockTime(time) {
  return dateTime(time).slice(11);
}

/** @param {number} value */
export function bytes(value) {
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), BINARY.length - 1);
  const scaled = value / 1024 ** power;
  return `${Number(scaled.toFixed(power && scaled < 100 ? 1 : 0))} ${BINARY[power]}B`;
}

/** @param {number} value */
export function cores(value) {
  if (value >= 1 || value === 0) return String(Number(value.toFixed(2)));
  return `${Number((value * 1000).toFixed(value < 0.01 ? 1 : 0))}m`;
}

/** @param {number} value */
export function count(value) {
  return value.toLocaleString("en-US");
}

/**
 * @param {number} value
 * @param {string} one
 */
export function plural(value, one, many = `${one}s`) {
  return `${count(value)} ${value === 1 ? one : many}`;
}

/**
 * Parses a Kubernetes quantity. An absent one is 0, a malformed one NaN.
 * @param {string | number | null | undefined} text
 */
export function quantity(text) {
  const [, number, suffix = ""] = /^([+-]?[\d.]+(?:[eE][+-]?\d+)?)([KMGTPE]i|[numkMGTPE])?$/.exec(`${text ?? 0}`) ?? [];
  const binary = BINARY.indexOf(suffix);
  return Number(number) * (binary >= 0 ? 1024 ** binary : 1000 ** (DECIMAL.indexOf(suffix) - DECIMAL.indexOf("")));
}

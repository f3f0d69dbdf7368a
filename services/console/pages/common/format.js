// Sizes, numbers and times as people read them.

const SIZES = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
const SPANS = [
  ["day", 86400],
  ["hour", 3600],
  ["minute", 60],
];

/** Format a size such as "1.5 GiB". */
export function bytes(size) {
  if (size == null) return "";
  const power = Math.min(Math.floor(Math.log2(Math.max(size, 1)) / 10), SIZES.length - 1);
  const scaled = size / 1024 ** power;
  return `${Number(scaled.toFixed(scaled < 10 ? 2 : scaled < 100 ? 1 : 0))}\u00a0${SIZES[power]}`;
}

/** Format a fraction, where 1 is "100%". */
export function percent(fraction) {
  return `${Math.round(fraction * 100)}%`;
}

/** Format a number with its noun, such as "1 unit" or "2,000 units". */
export function count(number, noun, plural = `${noun}s`) {
  return `${number.toLocaleString("en")} ${number === 1 ? noun : plural}`;
}

/** Format an ISO 8601 time, or milliseconds since 1970, in the browser's time zone. */
export function dateTime(time) {
  if (time == null) return "";
  return new Date(time).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "short" });
}

/** Format a time as a distance from now, such as "3 hours ago" or "in 5 minutes". */
export function ago(time) {
  const seconds = (new Date(time) - Date.now()) / 1000;
  const [unit, length] = SPANS.find(([, span]) => Math.abs(seconds) >= span) ?? [];
  if (!unit) return seconds > 0 ? "in less than a minute" : "just now";
  return new Intl.RelativeTimeFormat("en").format(Math.trunc(seconds / length), unit);
}

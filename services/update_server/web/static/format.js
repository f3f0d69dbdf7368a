// Numbers, durations and times as people read them. Times are in the browser's time zone.

import { h } from "./dom.js";

const UNITS = [
  ["d", 86400],
  ["h", 3600],
  ["min", 60],
  ["s", 1],
];

const DAY = { day: "numeric", month: "short", year: "numeric" };
const MINUTE = { hour: "2-digit", minute: "2-digit", timeZoneName: "short" };

let clockOffset = 0;

/** Follow the server's clock, so that ages are right on a computer whose clock is not. */
export function setServerTime(milliseconds) {
  const offset = milliseconds - Date.now();
  clockOffset = Math.abs(offset) > 5000 ? offset : 0;
}

export const now = () => (Date.now() + clockOffset) / 1000;
export const seconds = (time) => (typeof time === "number" ? time : Date.parse(time) / 1000);
export const number = (value) => value.toLocaleString("en").replaceAll(",", "\u202f");
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
export const percent = (value) => `${+value.toFixed(2)}\u00a0%`;
export const capital = (text) => text.charAt(0).toUpperCase() + text.slice(1);
export const words = (code) => capital(code.replaceAll(/[-_]/g, " "));

/** A text of the server as a sentence, with its times in the browser's time zone. */
export function sentence(text) {
  const local = text.replaceAll(/(\d{4}-\d\d-\d\d) (\d\d:\d\d) UTC/g, (_, day, time) =>
    dateTime(`${day}T${time}Z`, { ...DAY, ...MINUTE }),
  );
  return capital(local) + (/[.!?]$/.test(text) ? "" : ".");
}

/** A part of a whole in percent. It reads 0 or 100 only if that is exact. */
export function share(part, whole) {
  if (!whole || !part) return percent(0);
  if (part === whole) return percent(100);
  const value = (100 * part) / whole;
  if (value < 0.1) return `<\u00a0${percent(0.1)}`;
  return percent(value < 10 || value > 99 ? Math.floor(value * 10) / 10 : Math.round(value));
}

/** A duration in its `most` largest units, such as "2 h 5 min". */
export function duration(total, most = 2) {
  let rest = Math.max(0, Math.round(total));
  const first = UNITS.findIndex(([, size]) => rest >= size);
  if (first < 0) return "0\u00a0s";
  return UNITS.slice(first, first + most)
    .flatMap(([unit, size]) => {
      const amount = Math.floor(rest / size);
      rest -= amount * size;
      return amount ? [`${amount}\u00a0${unit}`] : [];
    })
    .join(" ");
}

/** The seconds in a text such as "1h30m" or "2 d", or NaN. */
export function parseDuration(text) {
  const compact = text.toLowerCase().replaceAll(/\s/g, "").replaceAll("min", "m");
  if (compact === "0") return 0;
  if (!/^(\d+(\.\d+)?[dhms])+$/.test(compact)) return NaN;
  return [...compact.matchAll(/([\d.]+)(.)/g)].reduce(
    (sum, [, amount, unit]) => sum + amount * UNITS.find(([name]) => name[0] === unit)[1],
    0,
  );
}

export function dateTime(time, parts = { ...DAY, ...MINUTE, second: "2-digit" }) {
  return new Date(seconds(time) * 1000).toLocaleString("en-GB", parts);
}

function timeElement(time, text) {
  const title = dateTime(time, { dateStyle: "full", timeStyle: "long" });
  return h("time", { datetime: new Date(seconds(time) * 1000).toISOString(), title }, text);
}

export const moment = (time) => timeElement(time, dateTime(time));

export function ago(time) {
  if (!time) return "never";
  const age = now() - seconds(time);
  if (Math.abs(age) < 5) return timeElement(time, "just now");
  return timeElement(time, age > 0 ? `${duration(age, 1)} ago` : `in ${duration(-age)}`);
}

/** Compare two versions, newest first. */
export const newestFirst = (a, b) => b.localeCompare(a, "en", { numeric: true });

/** Machines report the lean flavor by its stored name. */
export const flavorLabel = (flavor) => (flavor === "default" ? "lean" : flavor);

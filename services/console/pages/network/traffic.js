// Transfer rates from the kernel's counters, and their charts.

import { card, h, muted } from "../common/kit.js";

const WINDOW_S = 120;
const MIN_SCALE = 100e3;
const DIRECTIONS = ["received", "sent"];

let previous = null;
let history = [];

/** Format bits per second. */
export function rate(bits) {
  if (bits == null) return "";
  const power = Math.min(Math.floor(Math.log10(Math.max(bits, 1)) / 3), 3);
  const scaled = power ? Number((bits / 1000 ** power).toPrecision(3)) : Math.round(bits);
  return `${scaled}\u00a0${["", "k", "M", "G"][power]}bit/s`;
}

/** Add `rates` to each interface. Counters start again after a reboot or when a link is recreated. */
export function sample(network) {
  const seconds = previous ? network.time - previous.time : 0;
  const before = new Map(previous?.interfaces.map((link) => [link.name, link.traffic]));
  for (const link of network.interfaces) {
    const [old, now] = [before.get(link.name), link.traffic];
    const bits = (way) => (Math.max(now[way].bytes - old[way].bytes, 0) * 8) / seconds;
    link.rates = seconds > 0 && old && now ? Object.fromEntries(DIRECTIONS.map((w) => [w, bits(w)])) : {};
  }
  // Bridges, bonds and tunnels carry the same packets again.
  const physical = network.interfaces.filter((link) => link.physical);
  const total = (way) => physical.reduce((sum, link) => sum + (link.rates[way] ?? 0), 0);
  history = seconds > 0 ? history.filter(({ time }) => time >= network.time - WINDOW_S) : [];
  if (seconds > 0) history.push({ time: network.time, received: total("received"), sent: total("sent") });
  previous = network;
  return network;
}

/** Return a card with the recent rates in one direction. */
export function chart(title, way) {
  const last = history.at(-1);
  const peak = Math.max(0, ...history.map((point) => point[way]));
  const x = (point) => WINDOW_S - (last.time - point.time);
  const points = history.map((point) => `${x(point)},${100 - (95 * point[way]) / Math.max(peak, MIN_SCALE)}`);
  const picture = svg("svg", {
    class: "chart",
    viewBox: `0 0 ${WINDOW_S} 100`,
    preserveAspectRatio: "none",
    "aria-hidden": true,
  });
  if (last) {
    const area = [`${x(history[0])},100`, ...points, `${WINDOW_S},100`];
    picture.append(svg("polygon", { points: area.join(" ") }), svg("polyline", { points: points.join(" ") }));
  }
  const axis = h("div", { class: "axis" }, muted("Last 2 minutes"), last && muted(`Peak ${rate(peak)}`));
  const now = h("strong", {}, last ? rate(last[way]) : "Measuring");
  return card({ title, id: way, actions: now }, h("div", {}, picture, axis));
}

function svg(tag, attributes) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

// The Network page. It is read-only, because networkd has no API for changing its files.

import {
  bytes, card, code, count, facts, grid, h, label, logLink, muted, page, runJson, table,
} from "../common/kit.js";
import { chart, rate, sample } from "./traffic.js";

const load = async () => sample(await runJson(["/usr/lib/strake/console", "network"]));

function stateLabel({ state, setup, type }) {
  if (setup === "failed") return label("Configuration failed", "danger");
  if (state === "routable") return label("Online", "success");
  if (state === "no-carrier") return label("No carrier", setup === "unmanaged" ? "" : "warning");
  if (setup === "configuring") return label("Configuring", "warning");
  const words = { off: "Down", degraded: "Link-local only", enslaved: "Up", carrier: "Up" };
  return label(type === "loopback" ? "Loopback" : (words[state] ?? state));
}

function addressLines(addresses, withSource) {
  const line = ({ address, source }) =>
    h("div", {}, address, withSource && source && muted(` (${source})`));
  return addresses.length > 0 && addresses.map(line);
}

function details(link) {
  const totals = (way) => {
    const { bytes: size, errors, dropped } = link.traffic[way];
    return `${bytes(size)}, ${count(errors, "error")}, ${dropped.toLocaleString("en")} dropped`;
  };
  return facts(
    ["Configured by", link.file ? code(link.file) : "Not managed by systemd-networkd"],
    ["Addresses", addressLines(link.addresses, true)],
    ["DNS servers", link.dns.join(", ")],
    ["Search domains", link.domains.join(", ")],
    ["NTP servers", link.ntp.join(", ")],
    ["MAC address", link.mac],
    ["MTU", link.mtu],
    ["Hardware", [link.model, link.driver].filter(Boolean).join(", ")],
    ["Received", link.traffic && totals("received")],
    ["Sent", link.traffic && totals("sent")],
  );
}

function interfacesCard(rows) {
  const global = (link) => link.addresses.filter((each) => each.scope !== "link");
  const speed = (title, way) => ({
    title,
    end: true,
    sort: (link) => link.rates[way] ?? 0,
    cell: (link) => rate(link.rates[way]),
  });
  const columns = [
    { title: "Name", sort: (link) => link.name },
    { title: "Type", sort: (link) => (link.type === "ether" ? "Ethernet" : link.type) },
    { title: "State", sort: (link) => link.state, cell: stateLabel },
    { title: "Addresses", cell: (link) => addressLines(global(link), false) },
    speed("Receiving", "received"),
    speed("Sending", "sent"),
  ];
  const search = (link) =>
    [link.name, link.type, link.mac, ...link.addresses.map((each) => each.address)].join(" ");
  return card(
    { title: "Interfaces", actions: logLink("systemd-networkd.service", "Network logs") },
    table({ id: "interfaces", rows, columns, details, search, key: (link) => link.name, pageSize: 20 }),
    muted(
      "To change these settings, add a file to ", code("/etc/systemd/network"),
      " and run ", code("sudo networkctl reload"), ".",
    ),
  );
}

function routesCard({ routes, route_count: total }) {
  const columns = [
    { title: "Destination", sort: ({ to, family }) => (to === "default" ? `Default (${family})` : to) },
    { title: "Gateway", sort: (route) => route.via },
    { title: "Interface", sort: (route) => route.interface },
    { title: "Source", sort: (route) => route.source },
    { title: "Table", sort: (route) => route.table },
    { title: "Metric", sort: (route) => route.metric, end: true },
  ];
  const key = (route) => Object.values(route).join(" ");
  return card(
    { title: "Routes" },
    total > routes.length && muted(`These are the first ${routes.length} of ${count(total, "route")}.`),
    table({ id: "routes", rows: routes, columns, key, pageSize: 20, empty: "There are no routes" }),
  );
}

const view = (network) => [
  grid(chart("Receiving", "received"), chart("Sending", "sent")),
  interfacesCard(network.interfaces),
  routesCard(network),
];

page({ title: "Network", load, view, interval: 3000, readOnly: true });

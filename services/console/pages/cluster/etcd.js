// The connection to etcd, through one process on the machine. See services/console/cluster.

import { button, dialog, Failure, field, isAdmin, muted, refresh } from "../common/kit.js";

const pending = new Map();
let process = null;
let connection = null;
let asAdmin = false;
let lastId = 0;
let onReport = () => {};
/** What the user entered. It holds a password, so it is kept only in this page's memory. */
let settings = {};
let identity = null;

/** Send a request, and return its result. A lost process is started again. Throws a Failure. */
export async function ask(op, parameters = {}) {
  if (process && asAdmin !== isAdmin()) disconnect();
  connection ??= connect();
  const current = connection;
  try {
    await current;
  } catch (error) {
    if (connection === current) connection = null;
    throw error;
  }
  return send(op, parameters);
}

/** Call `listener` with each report of a watch, and with null when the watch is lost. */
export function onWatch(listener) {
  onReport = listener;
}

async function connect() {
  identity = null;
  if (!process) start();
  identity = await send("connect", settings);
}

function start() {
  asAdmin = isAdmin();
  const argv = ["/usr/lib/strake/console", "cluster"];
  const started = (process = cockpit.spawn(argv, { superuser: "try", err: "message" }));
  let rest = "";
  started.stream((text) => {
    const lines = (rest + text).split("\n");
    rest = lines.pop();
    if (process === started) lines.forEach((line) => receive(JSON.parse(line)));
  });
  started.always((error) => process === started && disconnect(error?.message));
}

function send(op, parameters) {
  return new Promise((resolve, reject) => {
    pending.set(++lastId, { resolve, reject });
    process.input(`${JSON.stringify({ ...parameters, op, id: lastId })}\n`, true);
  });
}

function receive(message) {
  const waiting = pending.get(message.id);
  pending.delete(message.id);
  if ("watch" in message) onReport(message);
  else if (message.error) waiting?.reject(new Failure(message.error.message, message.error.hint));
  else waiting?.resolve(message.result);
}

function disconnect(cause) {
  const ended = process;
  process = connection = null;
  ended?.close("cancelled");
  for (const { reject } of pending.values()) reject(new Failure("The connection to etcd was closed", cause));
  pending.clear();
  onReport(null);
}

/** Return who the page is in etcd, and the button that changes it. */
export function connectionControls() {
  const user = identity?.user.replace(/^machine:(\w{8})\w*$/, "machine $1");
  const who = user && muted(`Connected as ${user}`);
  return [who, button("Connection", edit, { kind: "link", id: "connection" })];
}

async function edit() {
  const input = (name, title, options) => field(name, title, { value: settings[name], ...options });
  const before = settings;
  const saved = await dialog({
    title: "Connection to etcd",
    verb: "Connect",
    body: [
      input("endpoints", "Endpoints", {
        placeholder: identity?.endpoints.join(","),
        help: "Empty fields have the same defaults as etcdctl on this machine.",
      }),
      input("user", "User"),
      input("password", "Password", { type: "password", value: "" }),
      input("cacert", "CA certificate", { help: "This and the next two are paths on the machine." }),
      input("cert", "Client certificate"),
      input("key", "Client key"),
    ],
    submit: async (values) => {
      settings = values;
      disconnect();
      await ask("health");
    },
  });
  if (!saved && settings !== before) {
    settings = before;
    disconnect();
  }
  refresh();
}

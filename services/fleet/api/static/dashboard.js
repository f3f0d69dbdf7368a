// The live state of a fleet cluster, as rows of plain text. Both fleetd's own page and the web
// console draw these rows. A `level` is "success", "warning", "danger" or "".

const MAX_EXPLAINED = 20;
const MAX_JOURNALS = 5;
const EXPLAIN_MS = 5000;
const RETRY_MS = 2000;

const stateKey = (name, machine) => `${machine}/${name}`;
const isLooping = (state) => state.outcome === "crash-loop";
const hasFailed = (state) =>
  state.systemdActiveState === "failed" ||
  isLooping(state) ||
  ["refused", "not-started"].includes(state.outcome);
const isWanted = (unit) => ["loaded", "launched"].includes(unit?.desiredState);
const distinct = (values) => [...new Set(values.filter(Boolean))].sort();
const plural = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

/**
 * A copy of the cluster's machines, units and states, which follows the API's event stream.
 *
 * `api.get(path)` returns a promise of a response's text. `api.stream(path, onText)` returns
 * `{ done, stop }`, where `done` is a promise. Paths are relative to /fleet/v1/.
 */
export class Dashboard {
  loaded = false;
  /** Why the copy is not being kept current, or "". */
  error = "";
  #machines = new Map();
  #units = new Map();
  #states = new Map();
  #reasons = new Map();
  #api;
  #onChange;
  #timer = 0;
  #wake = () => {};

  constructor(api, onChange) {
    this.#api = api;
    this.#onChange = onChange;
  }

  /** Follow the cluster for as long as the page is open, and reconnect after any failure. */
  async run() {
    this.#keepExplaining();
    for (;;) {
      try {
        await this.#follow();
      } catch (error) {
        this.error = error.message;
        this.#changed();
      }
      await new Promise((done) => setTimeout((this.#wake = done), RETRY_MS));
    }
  }

  /** Reconnect now. */
  retry() {
    this.#wake();
  }

  /** Return the rows of machines and units. Failed units come first, and then pending ones. */
  rows() {
    const byMachine = groupBy(this.#states.values(), "machineID");
    const byUnit = groupBy(this.#states.values(), "name");
    const machines = [...this.#machines.values()]
      .sort((a, b) => a.id.localeCompare(b.id))
      .map((machine) => machineRow(machine, byMachine.get(machine.id) ?? []));
    const rank = (row) => (row.failed ? 0 : row.pending ? 1 : 2);
    const units = distinct([...this.#units.keys(), ...byUnit.keys()])
      .map((name) => this.#unitRow(name, byUnit.get(name) ?? []))
      .sort((a, b) => rank(a) - rank(b));
    const counted = (state) => `${units.filter((row) => row[state]).length} ${state}`;
    const totals = [plural(machines.length, "machine"), plural(this.#units.size, "unit")];
    const kept = distinct([...this.#machines.values()].flatMap((machine) => machine.kept ?? []));
    const notice =
      `The registry is new or was restored. The machines keep ${plural(kept.length, "unit")} ` +
      'that it would stop. Run "fleetctl recover" to decide.';
    const summary = [...totals, counted("failed"), counted("pending")].join(", ");
    return { machines, units, summary, notice: kept.length ? notice : "" };
  }

  /** Return a unit's file, and promises of its reasons and its journal, or null if it is unknown. */
  details(name) {
    const states = [...this.#states.values()].filter((state) => state.name === name);
    if (!this.#units.has(name) && !states.length) return null;
    const journal = async ({ machineID }) => {
      const query = `machineID=${encodeURIComponent(machineID)}`;
      const path = `units/${encodeURIComponent(name)}/journal?${query}`;
      const text = await this.#api.get(path).catch((error) => error.message);
      return states.length > 1 ? `${this.#label(machineID)}:\n${text}` : text;
    };
    return {
      contents: unitFile(this.#units.get(name)?.options ?? []),
      reasons: this.#explain(name).then((lines) => lines.join("\n"), (error) => error.message),
      journal: Promise.all(states.slice(0, MAX_JOURNALS).map(journal)).then((logs) =>
        states.length ? logs.join("\n") : "The unit is not on any machine.",
      ),
    };
  }

  /** Subscribe first and list afterwards, so that no change falls between the two. */
  async #follow() {
    let received = "";
    let listed = false;
    let onOpen;
    const opened = new Promise((done) => (onOpen = done));
    const applyEvents = () => {
      const lines = received.split("\n");
      received = lines.pop();
      const events = lines.filter((line) => line.startsWith("data: "));
      events.forEach((line) => this.#apply(JSON.parse(line.slice(6))));
      if (events.length) this.#changed();
    };
    const stream = this.#api.stream("events", (text) => {
      received += text;
      onOpen();
      if (listed) applyEvents();
    });
    try {
      await Promise.race([opened, stream.done]);
      [this.#machines, this.#units, this.#states] = await Promise.all([
        this.#list("machines", "machines", (row) => row.id),
        this.#list("units", "units", (row) => row.name),
        this.#list("state", "states", (row) => stateKey(row.name, row.machineID)),
      ]);
      listed = this.loaded = true;
      this.error = "";
      applyEvents();
      this.#changed();
      this.#explainPending();
      await stream.done;
    } finally {
      stream.stop();
    }
  }

  async #list(path, field, key) {
    const rows = new Map();
    for (let next = ""; ; ) {
      const page = JSON.parse(await this.#api.get(`${path}?pageSize=10000${next}`));
      for (const row of page[field] ?? []) rows.set(key(row), row);
      if (!page.nextPageToken) return rows;
      next = `&nextPageToken=${encodeURIComponent(page.nextPageToken)}`;
    }
  }

  #apply(event) {
    const [rows, key] = {
      unit: [this.#units, event.name],
      machine: [this.#machines, event.name],
      state: [this.#states, stateKey(event.name, event.machineID)],
    }[event.kind];
    if (event[event.kind]) rows.set(key, event[event.kind]);
    else rows.delete(key);
  }

  #changed() {
    this.#timer ||= setTimeout(() => {
      this.#timer = 0;
      this.#onChange();
    }, 100);
  }

  async #explain(name) {
    return JSON.parse(await this.#api.get(`units/${encodeURIComponent(name)}/reasons`)).reasons ?? [];
  }

  /** Each round waits for the last one, so that requests do not pile up on a slow cluster. */
  #keepExplaining() {
    setTimeout(() => this.#explainPending().finally(() => this.#keepExplaining()), EXPLAIN_MS);
  }

  async #explainPending() {
    const placed = new Set([...this.#states.values()].map((state) => state.name));
    const pending = [...this.#units.values()].filter((u) => isWanted(u) && !placed.has(u.name));
    const names = this.error ? [] : distinct(pending.map((unit) => unit.name));
    for (const name of names.slice(0, MAX_EXPLAINED)) {
      const lines = await this.#explain(name).catch(() => []);
      this.#reasons.set(name, lines.join("; ").replace(`${name} is`, "it is"));
    }
    this.#changed();
  }

  #label(machineId) {
    const machine = this.#machines.get(machineId);
    return `${machineId.slice(0, 8)} ${machine?.hostname || machine?.primaryIP || ""}`.trim();
  }

  #unitRow(name, states) {
    const unit = this.#units.get(name);
    const pending = isWanted(unit) && !states.length;
    const failed = states.some(hasFailed);
    const isDown = states.some((state) => ["stopped", "exited"].includes(state.outcome));
    const active = distinct(states.map((s) => (isLooping(s) ? "crash loop" : s.systemdActiveState)));
    const isUp = active.join() === "active";
    const labels = states.slice(0, 3).map((state) => this.#label(state.machineID));
    return {
      name,
      pending,
      failed,
      desired: unit?.desiredState ?? "not in the registry",
      active: pending ? "pending" : active.join(", "),
      level: failed ? "danger" : pending || isDown ? "warning" : isUp ? "success" : "",
      sub: distinct(states.map((state) => state.systemdSubState)).join(", "),
      age: age(states),
      where: states.length > 3 ? `${states.length} machines` : labels.join(", "),
      cause: pending ? (this.#reasons.get(name) ?? "") : distinct(states.map((s) => s.cause)).join("; "),
    };
  }
}

function groupBy(rows, key) {
  const groups = new Map();
  for (const row of rows) {
    if (!groups.has(row[key])) groups.set(row[key], []);
    groups.get(row[key]).push(row);
  }
  return groups;
}

function machineRow(machine, states) {
  const usage = (resource, format) => {
    const used = states.reduce((sum, state) => sum + (state.used?.[resource] ?? 0), 0);
    const capacity = machine.room?.[resource];
    return { used, capacity, text: `${format(used)}${capacity ? ` of ${format(capacity)}` : ""}` };
  };
  const problems = [machine.diskFull && "disk full", machine.cordoned && "cordoned: gets no new units"];
  return {
    id: machine.id,
    hostname: machine.hostname ?? "",
    address: machine.primaryIP ?? "",
    metadata: Object.entries(machine.metadata ?? {}).map((pair) => pair.join("=")).sort().join(" "),
    units: states.length,
    cpu: usage("cpu", (cores) => String(+cores.toFixed(2))),
    memory: usage("memory", size),
    cordoned: Boolean(machine.cordoned),
    status: problems.filter(Boolean).join(", ") || "ready",
    level: machine.diskFull ? "danger" : machine.cordoned ? "warning" : "success",
  };
}

function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${+(bytes / 1024 ** power).toPrecision(3)}${["", "K", "M", "G", "T"][power]}`;
}

function age(states) {
  const since = states.reduce((latest, state) => Math.max(latest, state.since || 0), 0);
  const seconds = Math.max(0, Date.now() / 1000 - since);
  const spans = [[86400, "d"], [3600, "h"], [60, "min"]];
  const [length, name] = spans.find(([span]) => seconds >= span) ?? [1, "s"];
  return since ? `${Math.floor(seconds / length)} ${name}` : "";
}

function unitFile(options) {
  const line = ({ section, name, value }, index) => {
    const isFirst = section !== options[index - 1]?.section;
    return `${isFirst ? `${index ? "\n" : ""}[${section}]\n` : ""}${name}=${value ?? ""}`;
  };
  return options.map(line).join("\n");
}

"""A read-only web dashboard of machines, etcd members, units, their problems and their journals.

It is a single page that calls the API like any other client, and inserts all data as plain text.
Its Content Security Policy allows only the embedded script and style, and only same-origin
requests.
"""

from __future__ import annotations

from base64 import b64encode
from functools import cache
from hashlib import sha256

from services.lib.transport.http import HttpResponse

STYLE = """
:root { color-scheme: light dark; font: 15px/1.45 system-ui, sans-serif; --line: #8884; }
body { margin: 0 auto; max-width: 90rem; padding: 1rem; }
header { display: flex; flex-wrap: wrap; gap: .5rem 1.5rem; align-items: baseline; }
h1 { font-size: 1.3rem; margin: 0; }
h2 { font-size: 1.1rem; margin: 1.5rem 0 .3rem; }
table { border-collapse: collapse; width: 100%; }
th, td { border-bottom: 1px solid var(--line); padding: .25rem .8rem .25rem 0; text-align: left; }
th { white-space: nowrap; }
td { vertical-align: top; }
#units td:first-child, #units td:nth-child(6) { min-width: 9rem; }
h2, td, pre { overflow-wrap: anywhere; }
button { font: inherit; }
td button { background: none; border: 0; color: inherit; cursor: pointer; padding: 0;
  text-align: left; text-decoration: underline dotted; }
pre { border: 1px solid var(--line); margin: .3rem 0; max-height: 24rem; overflow: auto;
  padding: .6rem; white-space: pre-wrap; }
.bad { color: #c33; font-weight: 600; }
.pending { color: #b70; font-weight: 600; }
.good { color: #283; }
meter { margin-right: .4rem; width: 3.5rem; }
#notice { border: 1px solid #b70; margin-top: 1rem; padding: .6rem; }
.wide { overflow-x: auto; }
.wide table { min-width: 44rem; }
.brief { white-space: nowrap; }
.quiet { opacity: .65; }
@media (max-width: 30rem) { table { font-size: .75rem; } th, td { padding-right: .4rem; } }
"""

SCRIPT = """
'use strict';
const MAX_ROWS = 500, MAX_EXPLAINED = 20, REFRESH_MS = 5000, API = 'fleet/v1/';
const find = (id) => document.getElementById(id);
const machines = new Map(), units = new Map(), states = new Map();
const waitReasons = new Map();
let token = sessionStorage.getItem('token') || '';
let selected = '', drawTimer = 0, retryNow = () => {};

async function request(path) {
  const headers = token ? {Authorization: `Bearer ${token}`} : {};
  const response = await fetch(API + path, {headers, cache: 'no-store'});
  find('login').hidden = response.status !== 401;
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new Error(body.error?.message || `the server returned status ${response.status}`);
}

async function load(path, field, rows, key) {
  const found = [];
  for (let next = ''; ;) {
    const page = await (await request(`${path}?pageSize=10000${next}`)).json();
    found.push(...page[field] || []);
    if (!page.nextPageToken) break;
    next = `&nextPageToken=${encodeURIComponent(page.nextPageToken)}`;
  }
  rows.clear();
  for (const row of found) rows.set(key(row), row);
}

const stateKey = (name, machine) => `${machine}/${name}`;

function applyEvent(event) {
  const [rows, key] = {
    unit: [units, event.name],
    machine: [machines, event.name],
    state: [states, stateKey(event.name, event.machineID)],
  }[event.kind];
  if (event[event.kind]) rows.set(key, event[event.kind]); else rows.delete(key);
}

async function watch() {
  const stream = (await request('events')).body.pipeThrough(new TextDecoderStream()).getReader();
  await load('machines', 'machines', machines, (row) => row.id);
  await load('units', 'units', units, (row) => row.name);
  await load('state', 'states', states, (row) => stateKey(row.name, row.machineID));
  showError('');
  draw();
  explainWaiting();
  window.onhashchange();
  for (let rest = ''; ;) {
    const {value, done} = await stream.read();
    if (done) return;
    const lines = (rest + value).split('\\n');
    rest = lines.pop();
    const events = lines.filter((line) => line.startsWith('data: '));
    events.forEach((line) => applyEvent(JSON.parse(line.slice(6))));
    if (events.length) drawSoon();
  }
}

async function run() {
  for (;;) {
    try {
      await watch();
    } catch (error) {
      showError(error.message);
    }
    await new Promise((done) => { retryNow = done; setTimeout(done, 2000); });
  }
}

function showError(text) { find('error').textContent = text; }

function drawSoon() { drawTimer = drawTimer || setTimeout(() => { drawTimer = 0; draw(); }, 100); }

function cell(text, style) {
  const element = document.createElement('td');
  element.textContent = text;
  if (style) element.className = style;
  return element;
}

function fill(body, rows, hidden) {
  const lines = rows.map((cells) => {
    const line = document.createElement('tr');
    line.append(...cells);
    return line;
  });
  if (hidden > 0) {
    const line = document.createElement('tr');
    line.append(cell(`and ${hidden} more: use the filter above`, 'quiet'));
    lines.push(line);
  }
  find(body).replaceChildren(...lines);
}

function label(machineId) {
  const machine = machines.get(machineId);
  return `${machineId.slice(0, 8)} ${machine?.hostname || machine?.primaryIP || ''}`.trim();
}

const isLooping = (state) => state.outcome === 'crash-loop';
const hasFailed = (state) => state.systemdActiveState === 'failed' || isLooping(state) ||
  ['refused', 'not-started'].includes(state.outcome);
const isWanted = (unit) => ['loaded', 'launched'].includes(unit.desiredState);
const distinct = (values) => [...new Set(values.filter(Boolean))].sort();
const plural = (count, noun) => `${count} ${noun}${count === 1 ? '' : 's'}`;

function groupBy(rows, key) {
  const groups = new Map();
  for (const row of rows) {
    if (!groups.has(row[key])) groups.set(row[key], []);
    groups.get(row[key]).push(row);
  }
  return groups;
}

function waitingUnits() {
  const placed = new Set([...states.values()].map((state) => state.name));
  return [...units.values()].filter((unit) => isWanted(unit) && !placed.has(unit.name));
}

function draw() {
  const byMachine = groupBy(states.values(), 'machineID');
  const byUnit = groupBy(states.values(), 'name');
  fill('machines', [...machines.values()].sort((a, b) => a.id.localeCompare(b.id))
    .map((machine) => machineRow(machine, byMachine.get(machine.id) || [])));
  const waiting = new Set(waitingUnits().map((unit) => unit.name));
  const failed = new Set([...states.values()].filter(hasFailed).map((state) => state.name));
  const rank = (name) => (failed.has(name) ? 0 : waiting.has(name) ? 1 : 2);
  const query = find('filter').value.toLowerCase();
  const matching = distinct([...units.keys(), ...byUnit.keys()])
    .filter((name) => name.toLowerCase().includes(query)).sort((a, b) => rank(a) - rank(b));
  const rows = matching.slice(0, MAX_ROWS)
    .map((name) => unitRow(name, byUnit.get(name) || [], waiting.has(name)));
  fill('units', rows, matching.length - rows.length);
  find('summary').textContent = `${plural(machines.size, 'machine')}, ` +
    `${plural(units.size, 'unit')}, ${failed.size} failed, ${waiting.size} pending`;
  const kept = distinct([...machines.values()].flatMap((machine) => machine.kept || []));
  find('notice').hidden = !kept.length;
  find('notice').textContent = 'The registry is new or was restored. The machines keep ' +
    `${plural(kept.length, 'unit')} that it would stop. Run "fleetctl recover" to decide.`;
}

function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${+(bytes / 1024 ** power).toPrecision(3)}${['', 'K', 'M', 'G', 'T'][power]}`;
}

function usageCell(machine, found, resource, format) {
  const used = found.reduce((sum, state) => sum + (state.used?.[resource] || 0), 0);
  const capacity = machine.room?.[resource];
  const element = cell(`${format(used)}${capacity ? ` of ${format(capacity)}` : ''}`, 'brief');
  if (capacity) {
    const meter = document.createElement('meter');
    element.prepend(Object.assign(meter, {max: capacity, value: used}));
  }
  return element;
}

function machineRow(machine, found) {
  const status = machine.cordoned ? cell('cordoned: gets no new units', 'pending')
    : cell('ready', 'good');
  if (machine.diskFull) {
    status.textContent = `disk full${machine.cordoned ? `, ${status.textContent}` : ''}`;
    status.className = 'bad';
  }
  return [
    cell(machine.id.slice(0, 8), 'brief'), cell(machine.hostname || ''),
    cell(machine.primaryIP || '', 'brief'),
    cell(Object.entries(machine.metadata || {}).map((pair) => pair.join('=')).sort().join(' ')),
    cell(found.length), usageCell(machine, found, 'cpu', String),
    usageCell(machine, found, 'memory', size), status,
  ];
}

function age(found) {
  const since = found.reduce((latest, state) => Math.max(latest, state.since || 0), 0);
  const seconds = Math.max(0, Date.now() / 1000 - since);
  const [length, name] = [[86400, 'd'], [3600, 'h'], [60, 'min']]
    .find(([step]) => seconds >= step) || [1, 's'];
  return since ? `${Math.floor(seconds / length)} ${name}` : '';
}

function unitRow(name, found, isWaiting) {
  const button = document.createElement('button');
  button.textContent = name;
  button.onclick = () => select(name);
  const first = cell('');
  first.append(button);
  const active = distinct(found.map((s) => (isLooping(s) ? 'crash loop' : s.systemdActiveState)));
  const isDown = found.some((state) => ['stopped', 'exited'].includes(state.outcome));
  const style = found.some(hasFailed) ? 'bad' : (isWaiting || isDown) && 'pending';
  const where = found.length > 3 ? `${found.length} machines`
    : found.map((state) => label(state.machineID)).join(', ');
  return [
    first, cell(units.get(name)?.desiredState || 'not in the registry', 'brief'),
    cell(isWaiting ? 'pending' : active.join(', '), `brief ${style || ''}`),
    cell(distinct(found.map((state) => state.systemdSubState)).join(', '), 'brief'),
    cell(age(found), 'brief'), cell(where),
    cell(isWaiting ? waitReasons.get(name) || '' : distinct(found.map((s) => s.cause)).join('; ')),
  ];
}

async function explainWaiting() {
  for (const {name} of waitingUnits().slice(0, MAX_EXPLAINED)) {
    const found = await request(`units/${encodeURIComponent(name)}/reasons`)
      .then((response) => response.json()).catch(() => ({}));
    waitReasons.set(name, (found.reasons || []).join('; ').replace(`${name} is`, 'it is'));
  }
  drawSoon();
}

async function checkEtcd() {
  const {members} = await request('etcd').then((response) => response.json()).catch(() => ({}));
  fill('members', (members || []).map((member) => [
    cell(member.name), cell(member.url),
    member.healthy ? cell('healthy', 'good') : cell(`unhealthy: ${member.error}`, 'bad'),
  ]));
  const healthy = (members || []).filter((member) => member.healthy).length;
  find('etcd').textContent = members?.length ? `etcd: ${healthy} of ${members.length} healthy` : '';
  find('etcd').className = healthy === members?.length ? 'good' : 'bad';
}

async function refreshForever() {
  for (;;) {
    await Promise.all([checkEtcd(), explainWaiting()]);
    await new Promise((done) => setTimeout(done, REFRESH_MS));
  }
}

async function select(name) {
  selected = name;
  location.hash = encodeURIComponent(name);
  const unitStates = [...states.values()].filter((row) => row.name === name);
  const unit = units.get(name) || (unitStates.length ? {} : null);
  find('details').hidden = !unit;
  if (!unit) return;
  find('name').textContent = name;
  let section = '';
  find('contents').textContent = (unit.options || []).map((row) => {
    const header = row.section === section ? '' : `${section && '\\n'}[${row.section}]\\n`;
    section = row.section;
    return `${header}${row.name}=${row.value || ''}`;
  }).join('\\n');
  const path = `units/${encodeURIComponent(name)}/`;
  const put = (id, text) => { if (selected === name) find(id).textContent = text; };
  put('reasons', '…');
  put('journal', '…');
  request(`${path}reasons`).then((response) => response.json())
    .then((found) => put('reasons', (found.reasons || []).join('\\n')))
    .catch((error) => put('reasons', error.message));
  const logs = await Promise.all(unitStates.slice(0, 5).map(async (row) => {
    const text = await request(`${path}journal?machineID=${encodeURIComponent(row.machineID)}`)
      .then((response) => response.text()).catch((error) => error.message);
    return unitStates.length > 1 ? `${label(row.machineID)}:\\n${text}` : text;
  }));
  put('journal', logs.join('\\n') || 'The unit is not on any machine.');
}

find('filter').oninput = drawSoon;
find('refresh').onclick = () => select(selected);
find('login').onsubmit = (event) => {
  event.preventDefault();
  token = find('token').value.trim();
  sessionStorage.setItem('token', token);
  retryNow();
};
window.onhashchange = () => {
  const name = decodeURIComponent(location.hash.slice(1));
  if (name && name !== selected) select(name);
};
run();
refreshForever();
"""

HTML = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>fleet</title>
<style>{style}</style>
<header>
<h1>fleet</h1>
<span id="summary"></span>
<span id="etcd"></span>
<span id="error" class="bad" role="status"></span>
</header>
<p id="notice" role="alert" hidden></p>
<form id="login" hidden>
<label>Token <input id="token" type="password" autocomplete="off"></label>
<button>Sign in</button>
</form>
<section id="details" hidden>
<h2 id="name"></h2>
<pre id="reasons"></pre>
<h2>Journal <button id="refresh">Refresh</button></h2>
<pre id="journal"></pre>
<h2>Unit file</h2>
<pre id="contents"></pre>
</section>
<h2>Machines</h2>
<div class="wide"><table>
<thead><tr><th>Machine<th>Host name<th>IP<th>Metadata<th>Units<th>CPU load of units
<th>Memory of units<th>Status</thead>
<tbody id="machines"></tbody>
</table></div>
<h2>Units <input id="filter" type="search" placeholder="Filter by name" aria-label="Filter"></h2>
<div class="wide"><table>
<thead><tr><th>Unit<th>Desired<th>Active<th>Sub-state<th>Age<th>Machine<th>Cause</thead>
<tbody id="units"></tbody>
</table></div>
<h2>etcd</h2>
<table>
<thead><tr><th>Member<th>URL<th>Health</thead>
<tbody id="members"></tbody>
</table>
<script>{script}</script>
</html>
"""


@cache
def response() -> HttpResponse:
    """Return the dashboard page with its security headers."""
    allowed = (
        "default-src 'none'",
        f"script-src '{_digest(SCRIPT)}'",
        f"style-src '{_digest(STYLE)}'",
        "connect-src 'self'",
        "base-uri 'none'",
        "form-action 'none'",
        "frame-ancestors 'none'",
    )
    headers = (
        ("content-type", "text/html; charset=utf-8"),
        ("content-security-policy", "; ".join(allowed)),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "no-referrer"),
        ("cache-control", "no-cache"),
    )
    body = HTML.replace("{style}", STYLE).replace("{script}", SCRIPT)
    return HttpResponse(200, headers, body.encode())


def _digest(text: str) -> str:
    return f"sha256-{b64encode(sha256(text.encode()).digest()).decode()}"

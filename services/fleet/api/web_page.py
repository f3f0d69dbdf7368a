"""A read-only web dashboard of machines, etcd members, units, their problems and their journals.

It is a single page that calls the API like any other client, and inserts all data as plain text.
Its Content Security Policy allows only the embedded script and style, and only same-origin
requests. `static/dashboard.js` follows the cluster and words its rows, also for the web console.
"""

from __future__ import annotations

import platform
from base64 import b64encode
from functools import cache
from hashlib import sha256
from importlib.resources import files
from pathlib import Path

from services.lib.transport.http import HttpResponse
from services.lib.web import style_sheet

ROOT = Path("/")

STYLE = """
body { margin: 0 auto; max-width: 90rem; padding: 1rem; }
header { display: flex; flex-wrap: wrap; gap: .5rem 1.5rem; align-items: baseline; }
h1 { font-size: 1.3rem; margin: 0; color: var(--accent); }
h2 { font-size: 1.1rem; margin: 1.5rem 0 .3rem; }
h2 input, h2 button { font-size: .85rem; font-weight: normal; }
th, td { padding: .25rem .8rem .25rem 0; }
th { white-space: nowrap; }
#units td:first-child, #units td:nth-child(6) { min-width: 9rem; }
td button { background: none; border: 0; color: var(--accent); cursor: pointer; padding: 0;
  text-align: left; text-decoration: underline dotted; }
pre { max-height: 24rem; overflow: auto; }
.danger { color: var(--bad); font-weight: 600; }
.warning { color: var(--warn); font-weight: 600; }
.success { color: var(--good); }
meter { margin-right: .4rem; width: 3.5rem; }
#notice { border: 1px solid var(--warn); margin-top: 1rem; padding: .6rem; }
.wide { overflow-x: auto; }
.wide table { min-width: 44rem; }
.brief { white-space: nowrap; }
.quiet { color: var(--soft); }
@media (max-width: 30rem) { table { font-size: .75rem; } th, td { padding-right: .4rem; } }
"""

SCRIPT = """
const MAX_ROWS = 500, REFRESH_MS = 5000, API = 'fleet/v1/';
const find = (id) => document.getElementById(id);
let token = sessionStorage.getItem('token') || '';
let selected = '';

async function request(path, signal) {
  const headers = token ? {Authorization: `Bearer ${token}`} : {};
  const response = await fetch(API + path, {headers, signal, cache: 'no-store'});
  find('login').hidden = response.status !== 401;
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new Error(body.error?.message || `the server returned status ${response.status}`);
}

const dashboard = new Dashboard({
  get: async (path) => (await request(path)).text(),
  stream(path, write) {
    const abort = new AbortController();
    const done = request(path, abort.signal).then(({body}) =>
      body.pipeThrough(new TextDecoderStream()).pipeTo(new WritableStream({write})));
    return {done, stop: () => abort.abort()};
  },
}, draw);

function cell(text, style) {
  const element = document.createElement('td');
  element.textContent = text;
  if (style) element.className = style;
  return element;
}

function fill(body, rows, hidden) {
  if (hidden > 0) rows.push([cell(`and ${hidden} more: use the filter above`, 'quiet')]);
  find(body).replaceChildren(...rows.map((cells) => {
    const line = document.createElement('tr');
    line.append(...cells);
    return line;
  }));
}

function draw() {
  find('error').textContent = dashboard.error;
  if (!dashboard.loaded) return;
  const {machines, units, summary, notice} = dashboard.rows();
  const query = find('filter').value.toLowerCase();
  const matching = units.filter(({name}) => name.toLowerCase().includes(query));
  fill('machines', machines.map(machineCells));
  fill('units', matching.slice(0, MAX_ROWS).map(unitCells), matching.length - MAX_ROWS);
  find('summary').textContent = summary;
  find('notice').hidden = !notice;
  find('notice').textContent = notice;
  window.onhashchange();
}

function usageCell({used, capacity, text}) {
  const element = cell(text, 'brief'), meter = document.createElement('meter');
  if (capacity) element.prepend(Object.assign(meter, {max: capacity, value: used}));
  return element;
}

function machineCells(row) {
  return [
    cell(row.id.slice(0, 8), 'brief'), cell(row.hostname), cell(row.address, 'brief'),
    cell(row.metadata), cell(row.units), usageCell(row.cpu), usageCell(row.memory),
    cell(row.status, row.level),
  ];
}

function unitCells(row) {
  const first = cell(''), button = document.createElement('button');
  first.append(Object.assign(button, {textContent: row.name, onclick: () => select(row.name)}));
  return [
    first, cell(row.desired, 'brief'), cell(row.active, `brief ${row.level}`),
    cell(row.sub, 'brief'), cell(row.age, 'brief'), cell(row.where), cell(row.cause),
  ];
}

async function checkEtcd() {
  const {members} = await request('etcd').then((response) => response.json()).catch(() => ({}));
  fill('members', (members || []).map((member) => [
    cell(member.name), cell(member.url),
    member.healthy ? cell('healthy', 'success') : cell(`unhealthy: ${member.error}`, 'danger'),
  ]));
  const healthy = (members || []).filter((member) => member.healthy).length;
  find('etcd').textContent = members?.length ? `etcd: ${healthy} of ${members.length} healthy` : '';
  find('etcd').className = healthy === members?.length ? 'success' : 'danger';
  setTimeout(checkEtcd, REFRESH_MS);
}

function select(name) {
  const details = dashboard.details(name);
  find('details').hidden = !details;
  selected = details ? name : '';
  if (!details) return;
  location.hash = encodeURIComponent(name);
  find('name').textContent = name;
  for (const [id, text] of Object.entries(details)) {
    find(id).textContent = '…';
    Promise.resolve(text).then((found) => { if (selected === name) find(id).textContent = found; });
  }
}

find('filter').oninput = draw;
find('refresh').onclick = () => select(selected);
find('login').onsubmit = (event) => {
  event.preventDefault();
  token = find('token').value.trim();
  sessionStorage.setItem('token', token);
  dashboard.retry();
};
window.onhashchange = () => {
  const name = decodeURIComponent(location.hash.slice(1));
  if (name && name !== selected) select(name);
};
dashboard.run();
checkEtcd();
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
<span id="error" class="danger" role="status"></span>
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
<script type="module">{script}</script>
</html>
"""


@cache
def response() -> HttpResponse:
    """Return the dashboard page with its security headers."""
    script = (files(__package__) / "static/dashboard.js").read_text("utf-8") + SCRIPT
    style = style_sheet.stylesheet(_brand_colour()) + STYLE + style_sheet.brand_rules(ROOT)
    allowed = (
        "default-src 'none'",
        f"script-src '{_digest(script)}'",
        f"style-src '{_digest(style)}'",
        "img-src data:",
        "font-src data:",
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
    body = HTML.replace("{style}", style).replace("{script}", script)
    return HttpResponse(200, headers, body.encode())


def _brand_colour() -> str:
    try:
        return style_sheet.brand_colour(platform.freedesktop_os_release().get("ANSI_COLOR", ""))
    except OSError:
        return style_sheet.COLOUR


def _digest(text: str) -> str:
    return f"sha256-{b64encode(sha256(text.encode()).digest()).decode()}"

"""`fleetctl health`: the state of the cluster, and for each problem the next step.

A fleetd reports on etcd and the scheduler, also without a quorum. The rest comes from the ordinary
routes. If no fleetd can report, fleetctl asks etcd itself.
"""

from __future__ import annotations

import json
import os
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from typing import NamedTuple, TypeVar
from urllib.parse import urlsplit

from services.cluster.ca import certificate, grants, wire
from services.cluster.ctl import arguments
from services.cluster.health import diagnosis
from services.cluster.health.diagnosis import decode, encode
from services.cluster.health.survey import EtcdMember, State, Surveyor
from services.cluster.setup import markers
from services.cluster.setup.markers import Stage
from services.etcd.client.gateway import GatewayConfig
from services.fleet.client import settings
from services.fleet.client.api import Client, Json
from services.fleet.client.endpoint import connect, is_local
from services.fleet.client.errors import ApiError, FleetError, too_old
from services.fleet.client.labels import machine_label
from services.fleet.client.options import Options
from services.fleet.client.units import has_unpinned_data, is_global
from services.fleet.ctl.flags import Arguments
from services.lib.cli.table import table_lines
from services.lib.errors import StrakeError
from services.lib.machine import identity
from services.lib.machine.identity import API_PORT, CLIENT_PORT, PATHS, member_url
from services.lib.machine.problems import Problem
from services.lib.runtime import tasks
from services.lib.text.controls import printable
from services.lib.text.plural import counted
from services.lib.text.sizes import megabytes

_T = TypeVar("_T")
_WAIT_S = 40.0
"""A fleetd may wait for several members that do not respond, one round after another."""
_READ_S = 15.0
_USER_NOTICE_S = 30 * 86400
_NOT_FOUND = 404


class _Server(NamedTuple):
    """An endpoint's response: a `report`, or else an `error`."""

    url: str
    client: Client | None
    report: Json | None = None
    error: FleetError | None = None

    @property
    def rank(self) -> tuple[bool, ...]:
        """The sort key that puts the most useful server first.

        Best is a report that names the scheduler, which shows that the server can read the
        registry. Then comes any other report.
        """
        lacks_scheduler = "scheduler" not in (self.report or {})
        lacks_report = not self.report
        return lacks_scheduler, lacks_report


@dataclass
class _Health:
    """Everything that was found. None means that it could not be found out."""

    facts: Json = field(default_factory=dict)
    """The report of the best server."""
    members: Sequence[EtcdMember] = ()
    problems: list[Problem] = field(default_factory=list)
    secure: bool | None = None
    machines: list[Json] | None = None
    enrolled: list[Json] | None = None
    """The machines that a secure cluster has admitted, including those that are down."""
    open_claims: bool | None = None
    """Whether a worker's own fleet.conf can put it into a config group."""

    @property
    def is_good(self) -> bool:
        return not any(problem["severity"] == "critical" for problem in encode(self.problems))


def health(flags: Arguments) -> int:
    """Print the cluster's health. The exit status is 1 if a problem is critical."""
    arguments.expect(flags)
    with ExitStack() as cleanup:
        findings = _examine(flags.options, _ask_all(flags.options, cleanup))
    findings.problems = _with_credentials(findings.problems, flags.options)
    # Keep only one problem of each kind about each subject.
    findings.problems = list(
        {(problem.kind, problem.subject): problem for problem in findings.problems}.values()
    )
    if flags.json:
        print(json.dumps(_to_json(findings), indent=2))
    else:
        print(*map(printable, _lines(findings)), sep="\n")
    return 0 if findings.is_good else 1


def _ask_all(options: Options, cleanup: ExitStack) -> list[_Server]:
    """Ask every endpoint, because the first may be the member that is cut off."""
    urls = [url.strip() for url in options.endpoint.split(",") if url.strip()] or [""]

    def ask(url: str) -> _Server:
        try:
            client = cleanup.enter_context(connect(options._replace(endpoint=url)))
        except FleetError as error:
            # `connect` fails if this machine has not joined its cluster, which is a finding.
            # For a remote endpoint, it fails only if the options are wrong.
            if not is_local(options):
                raise
            return _Server(url, None, error=error)
        try:
            return _Server(url, client, client.call("GET", "health", wait=_WAIT_S))
        except ApiError as error:
            return _Server(url, client, error=too_old() if error.code == _NOT_FOUND else error)

    with ThreadPoolExecutor() as pool:
        # With a tunnel, fleetctl always uses only the first endpoint.
        servers = pool.map(ask, urls[:1] if options.tunnel else urls)
        return sorted(servers, key=lambda server: server.rank)


def _examine(options: Options, servers: Sequence[_Server]) -> _Health:
    """Collect the best server's report, the other servers' errors, and what the registry shows."""
    best = servers[0]
    findings = _Health()
    local_fleetd_fails = best.error and is_local(options)
    if local_fleetd_fails and (not_joined := _why_not_joined()):
        return _Health(problems=[not_joined])
    if best.report:
        findings.problems = decode(best.report["problems"])
        findings.facts = best.report
        findings.members = list(map(EtcdMember.from_json, best.report["members"]))
        findings.secure = best.report["cluster"] is not None
    else:
        _examine_without_report(options, findings)
    responds = bool(best.report)
    for server in servers:
        if server.error:
            message = f"fleet's API at {server.url} cannot be used: {server.error.message}"
            hint = server.error.hint or "check `systemctl status fleet` there"
            findings.problems.append(
                Problem("api", message, hint, "warning" if responds else "critical", server.url)
            )
    is_readable = not findings.members or diagnosis.has_quorum(findings.members)
    if best.client and responds and is_readable:
        _examine_registry(best.client, findings)
    return findings


def _why_not_joined() -> Problem | None:
    """Return why this machine has no cluster, if it has left one or is waiting to join one."""
    with suppress(OSError):
        if markers.LEFT.get(PATHS):
            hint = "run `fleetctl health` on another machine, or see `fleetctl help join`"
            return Problem("not-joined", "this machine has left its cluster", hint, "critical")
        is_joining = markers.JOINING.get(PATHS) in (Stage.FOUNDER, Stage.NEW)
        if not PATHS.settings.exists() or is_joining or markers.CLONE.get(PATHS):
            # `fleet-join` has written the reason into this file. If there is no such file, the
            # OSError makes this function return None.
            message = PATHS.problem.read_text().strip()
            return Problem("not-joined", message, "see `journalctl -u fleet-join`", "critical")
    return None


def _examine_without_report(options: Options, findings: _Health) -> None:
    """Ask etcd directly, if there are credentials for it."""
    if config := _etcd_config(options):
        findings.members = tasks.run(Surveyor(config).survey(config.servers))
    if all(member.state is State.DENIED for member in findings.members):
        # Only an administrator may use etcd, so a refusal says nothing about the cluster.
        findings.members = ()
    if findings.members:
        is_secure = any(member.url.startswith("https:") for member in findings.members)
        findings.problems += diagnosis.of_etcd(findings.members, is_secure)


def _etcd_config(options: Options) -> GatewayConfig | None:
    """Return the settings for asking etcd directly, or None if there are no credentials for it."""
    if options.tunnel:
        return None
    if is_local(options):
        with suppress(StrakeError):
            configured = settings.load(os.environ)
            own = identity.load()
            if own and not os.access(own.paths.key, os.R_OK):
                return None
            # `own` is this machine's identity in a secure cluster, if it has one. The machine ID
            # only decides which member is asked first, so any will do.
            effective = settings.in_cluster(configured, own, machine_id="0") if own else configured
            return effective.etcd
        return None
    urls = map(urlsplit, map(str.strip, options.endpoint.split(",")))
    hosts = [url.hostname or "" for url in urls if url.port == API_PORT and url.scheme == "https"]
    servers = tuple(member_url(host, CLIENT_PORT) for host in hosts)
    if not (servers and options.cert_file):
        return None
    files = map(os.path.expanduser, (options.ca_file, options.cert_file, options.key_file))
    ca, certfile, keyfile = files
    return GatewayConfig(servers, max(options.request_timeout, 3.0), ca, certfile, keyfile)


def _examine_registry(client: Client, findings: _Health) -> None:
    """Add to `findings` what the ordinary routes say of machines, units, configs and access."""
    configs = _get(client, findings, "config")
    # After an alarm, etcd takes no writes, and the records of machines and units go stale. They are
    # then not judged, because the alarm is the problem to report.
    is_writable = not diagnosis.alarms(findings.members)
    findings.machines = _attempt(findings, "the machines", client.machines)
    unpinned: list[str] = []
    if findings.machines is not None and is_writable:
        findings.problems += diagnosis.of_machines(findings.machines)
        units = _attempt(findings, "the units", client.units) or []
        placed = [unit for unit in units if not is_global(unit)]
        findings.problems += diagnosis.of_units(placed, findings.machines)
        states = _attempt(findings, "the units' states", client.states) or []
        findings.problems += diagnosis.of_states(units, states, time.time())
        unpinned = [unit["name"] for unit in placed if has_unpinned_data(unit)]
    if configs:
        findings.problems += _of_configs(configs)
    if findings.secure is not False:
        _examine_access(client, findings, is_writable=is_writable)
    # An unpinned unit has a volume, but its file does not say that it must stay on its machine.
    # The scheduler of an older release would move it away from its data.
    if unpinned and (older := _older_schedulers(findings)):
        findings.problems.append(diagnosis.unpinned_data(unpinned, older))
    if findings.secure is False:
        message = "this cluster has no CA, so any writer to its etcd is root on all machines"
        findings.problems.append(Problem("open-cluster", message, "see `fleetctl help secure`"))


def _examine_access(client: Client, findings: _Health, *, is_writable: bool) -> None:
    """Add to `findings` the enrolled machines and the grants of a secure cluster."""
    enrolled = _get(client, findings, "cluster/machines")
    if not enrolled:
        return
    findings.secure = True
    findings.enrolled = enrolled["machines"]
    # A member whose etcd is unhealthy has been reported already.
    unhealthy = {member.host for member in findings.members if member.state is not State.HEALTHY}
    rows = [row for row in enrolled["machines"] if row["address"] not in unhealthy]
    findings.problems += diagnosis.of_enrolled(rows if is_writable else ())
    listed = (_get(client, findings, "cluster/grants") or {}).get("grants", ())
    findings.problems += diagnosis.of_grants(_ineffective_grants(listed))
    findings.open_claims = any(problem.kind == "group-claims" for problem in findings.problems)


def _get(client: Client, findings: _Health, path: str) -> Json | None:
    return _attempt(findings, path, lambda: client.call("GET", path, wait=_READ_S))


def _attempt(findings: _Health, what: str, call: Callable[[], _T]) -> _T | None:
    try:
        return call()
    except ApiError as error:
        # A route that cannot be read is a critical problem, with two exceptions. A 404 only
        # means that this server lacks the route. And if a critical problem is known already,
        # that is the likely cause, and says more.
        if error.code != _NOT_FOUND and findings.is_good:
            message = f"cannot read {what}: {error.message}"
            hint = "see `journalctl -u fleet`"
            findings.problems.append(Problem("unreadable", message, hint, "critical"))
        return None


def _older_schedulers(findings: _Health) -> list[str]:
    """Return the addresses of the machines of an older release that could run the scheduler.

    Such a machine reports no `version`. A worker never runs the scheduler.
    """
    older = [row.get("primaryIP", "") for row in findings.machines or () if not row.get("version")]
    workers = {row["address"] for row in findings.enrolled or () if row["role"] == "worker"}
    return [address for address in older if address not in workers]


def _ineffective_grants(listed: Sequence[Json]) -> dict[str, str]:
    """Return the read-only grants that have no effect, each with the wider, writable grant.

    A *grant* gives workers access to a prefix in etcd. If `/app/db/` is granted read-only, but
    `/app/` is writable, the result is `{"/app/db/": "/app/"}`.
    """
    is_read_only = {grant["prefix"]: grant["readOnly"] for grant in listed}
    return {
        prefix: wider
        for prefix in is_read_only
        if is_read_only[prefix] and (wider := grants.covering(prefix, is_read_only, writable=True))
    }


def _of_configs(configs: Json) -> Iterator[Problem]:
    """Yield the reason why rollouts of configs are `stalled`, unless the report has it already."""
    # The report has "no machine leads the engine" as the problem that there is no scheduler.
    lacks_scheduler = configs["stalled"].startswith("no machine")
    if configs["stalled"] and configs["groups"] and not lacks_scheduler:
        message = f"rollouts of configs are paused: {configs['stalled']}"
        yield Problem("configs-paused", message, "see `fleetctl config status`")


def _with_credentials(problems: list[Problem], options: Options) -> list[Problem]:
    """Add the problem of the user's certificate.

    If it has expired, that is why the servers refuse the user, so those failures are dropped.
    """
    of_certificate = list(_of_credentials(options))
    if any(problem.severity == "critical" for problem in of_certificate):
        consequences = ("api", "etcd-access", "etcd-quorum")
        return of_certificate + [
            problem for problem in problems if problem.kind not in consequences
        ]
    return problems + of_certificate


def _of_credentials(options: Options) -> Iterator[Problem]:
    with suppress(FleetError, ValueError):  # The connection has reported an unusable file.
        if options.cert_file:
            end = certificate.read(arguments.read_file(options.cert_file)).expires
            now = time.time()
            hint = "run `fleetctl user renew`"
            if end <= now:
                hint = "get new credentials with `sudo fleetctl user add NAME` on a member"
            yield diagnosis.expiry("your certificate", end, _USER_NOTICE_S, now, hint)


def _to_json(findings: _Health) -> Json:
    fullest = diagnosis.fullest_of(findings.members)
    voters = _voters(findings)
    backup = findings.facts.get("backup")
    return {
        "healthy": findings.is_good,
        "cluster": findings.facts.get("cluster"),
        "secure": findings.secure,
        "quorum": diagnosis.has_quorum(voters) if voters else None,
        "members": [member.to_json() for member in findings.members],
        "alarms": diagnosis.alarms(findings.members),
        "space": {"used": fullest.size, "quota": fullest.quota} if fullest else None,
        "scheduler": findings.facts.get("scheduler") or None,
        "machines": None if findings.machines is None else len(findings.machines),
        "certificates": {
            "caExpires": wire.timestamp(findings.facts.get("caExpires", 0)),
            "nextExpires": _next_expiry(findings) or None,
        },
        "lastBackup": backup and backup | {"time": wire.timestamp(backup["time"])},
        "openGroupClaims": findings.open_claims,
        "problems": encode(findings.problems),
    }


def _voters(findings: _Health) -> list[EtcdMember]:
    return [member for member in findings.members if not member.learner]


def _next_expiry(findings: _Health) -> str:
    """Return when the first certificate of a running machine expires, or ""."""
    rows = findings.enrolled or ()
    return str(
        min((row["expires"] for row in rows if row["state"] == "up" and row["expires"]), default="")
    )


def _lines(findings: _Health) -> Iterator[str]:
    summary = [[f"{name}:", text or "unknown"] for name, text in _summary(findings)]
    yield from table_lines(summary)
    if findings.members:
        yield ""
        yield from table_lines(
            [["MEMBER", "ID", "ROLE", "STATE", "VERSION", "SIZE"], *map(_row, findings.members)]
        )
    problems = encode(findings.problems)
    for problem in problems:
        level = "error" if problem["severity"] == "critical" else "warning"
        yield from ("", f"{level}: {problem['message']}", f"hint: {problem['hint']}")
    warnings = f", with {counted(len(problems), 'warning')}" if problems else ""
    yield from (
        "",
        f"The cluster is healthy{warnings}" if findings.is_good else "The cluster is NOT healthy",
    )


def _row(member: EtcdMember) -> list[str]:
    role = "learner" if member.learner else "leader" if member.leader else "voter"
    size = megabytes(member.size, ".1f") if member.size else ""
    cells = member.host, member.id, role, member.state.value, member.version, size
    return [cell or "-" for cell in cells]


def _summary(findings: _Health) -> Iterator[tuple[str, str]]:
    """Yield each line's name and text. An empty text means that it is unknown."""
    yield from _etcd_summary(findings)
    yield from _fleet_summary(findings)
    if findings.secure is not False:
        yield from _security_summary(findings)


def _etcd_summary(findings: _Health) -> Iterator[tuple[str, str]]:
    voters = _voters(findings)
    has_quorum = diagnosis.has_quorum(voters)
    fullest = diagnosis.fullest_of(findings.members)
    healthy = sum(member.state is State.HEALTHY for member in voters)
    tally = f"{healthy} of {len(voters)} members are healthy, and {len(voters) // 2 + 1} must be"
    yield "Quorum", f"{'yes' if has_quorum else 'NO'}: {tally}" if voters else ""
    yield "Alarms", ", ".join(diagnosis.alarms(findings.members)) or ("none" if has_quorum else "")
    yield "Space", diagnosis.describe_space(fullest) if fullest else ""


def _fleet_summary(findings: _Health) -> Iterator[tuple[str, str]]:
    facts = findings.facts
    addresses = {machine["id"]: machine.get("primaryIP", "") for machine in findings.machines or ()}
    if leader := facts.get("scheduler"):
        yield "Scheduler", machine_label(leader, addresses.get(leader, ""))
    else:
        yield "Scheduler", "NONE" if "scheduler" in facts else ""
    states = Counter(row["state"] for row in findings.enrolled or ())
    if findings.enrolled is None and findings.machines is not None:
        states["up"] = len(findings.machines)
    yield "Machines", ", ".join(f"{number} {state}" for state, number in states.most_common())


def _security_summary(findings: _Health) -> Iterator[tuple[str, str]]:
    facts = findings.facts
    expiries = []
    if next_expiry := _next_expiry(findings):
        expiries.append(f"the next machine's expires on {next_expiry[:10]}")
    if ca_expiry := facts.get("caExpires"):
        expiries.append(f"the CA expires on {diagnosis.date(ca_expiry)[:10]}")
    yield "Certificates", "; ".join(expiries)
    if backup := facts.get("backup"):
        how = "encrypted" if backup["encrypted"] else "not encrypted"
        yield "Last backup", f"{diagnosis.date(backup['time'])}, {how}, to {backup['destination']}"
    else:
        yield "Last backup", "none" if "backup" in facts else ""
    yield "Group claims", {None: "", True: "allowed", False: "denied"}[findings.open_claims]

"""Watches the cluster from this machine, and tells the log, the login message and the API.

A member surveys etcd itself. A worker asks a member, and surveys etcd only if that fails or a
person asks, so that a large cluster does not keep etcd busy with handshakes.

A *survey* asks each etcd member for its own state, which works without a quorum. Each check
collects its problems in a `Report`, to which the private methods append. A problem is identified by
its kind and its subject, and stays hidden until its `not_before`.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from services.cluster.health import diagnosis, notices
from services.cluster.health.diagnosis import decode, encode
from services.cluster.health.survey import EtcdMember, State, Surveyor
from services.cluster.hosting import FeatureHost
from services.cluster.member_client import MemberError
from services.fleet import architecture
from services.fleet.api import schema
from services.fleet.api.access import Role
from services.fleet.api.routes import Json, Request, Route, reply
from services.fleet.registry import StoreError, changes
from services.lib.machine import problems
from services.lib.machine.identity import API_PORT, Identity
from services.lib.machine.problems import Problem
from services.lib.runtime.tasks import until_first_error
from services.lib.transport.http import HttpResponse

if TYPE_CHECKING:
    from services.cluster.health.conflicts import ConflictSearch

log = logging.getLogger("strake.fleet")

_MEMBER_INTERVAL_S = 10.0
_INTERVAL_S = 30.0
_CONFIRM_S = 8.0
"""A new problem counts only if it is still there after this time, which outlasts an election."""
_READ_S = 8.0
_CA_NOTICE_S = 90 * 86400
_OVERDUE = 0.25
"""A certificate with only this fraction of its lifetime left should have been renewed already."""
_OF_THIS_MACHINE = (
    "not-registered",
    "no-member-api",
    "metadata-overridden",
    "certificate-expiry",
    "own-clock",
)
"""The kinds of problems that are a member's own, so that a worker does not copy them."""
_CUT_OFF = ("etcd-quorum", "etcd-access", "no-registry")
"""The kinds of problems that mean that the reporting machine cannot use etcd."""
_NOT_AT_LOGIN = ("no-backup", "group-claims", "etcd-learner", "metadata-overridden", "machine-disk")
_POSTED_BY_ETCD = {"cluster-full": "etcd-nospace", "cluster-corrupt": "etcd-corrupt"}
"""The kinds that etcd puts into the login message itself, with its names for them."""
_NOT_FOUND = 404


@dataclass(slots=True)
class Report:
    """The result of one check. `facts` has what else is known, in the API's form."""

    members: Sequence[EtcdMember] = ()
    problems: list[Problem] = field(default_factory=list)
    facts: Json = field(default_factory=dict)
    doubts_clock: bool = False
    """Whether this worker's clock differs from that of the member that it has asked."""


class Monitor:
    """The *feature* that fleetd hosts: it calls `run`, and adds `routes` to its API.

    `current` has the confirmed problems, by kind and subject.
    """

    def __init__(self, host: FeatureHost, directory: Path = problems.DIRECTORY) -> None:
        self._host = host
        self._directory = directory
        self._is_worker = host.identity is not None and not host.identity.is_member
        self._surveyor = Surveyor(host.settings().etcd)
        self._checking = asyncio.Lock()
        self._conflicts: ConflictSearch | None = None
        if host.identity and host.identity.is_member:
            # Imported late, to save memory on the machines that are not members.
            from services.cluster.health import conflicts

            self._conflicts = conflicts.ConflictSearch(
                host.identity, host.settings().etcd_key_prefix
            )
        self._seen: set[tuple[str, str]] = set()
        """The problems of the previous check."""
        self._logged: dict[tuple[str, str], Problem] = {}
        self._posted: list[Problem] | None = None
        self.current: dict[tuple[str, str], Problem] = {}
        self.routes = (
            Route("GET", "health", Role.VIEWER, self._health, local=True, diagnostic=True),
            Route("GET", "problems", Role.VIEWER, self._problems, local=True, diagnostic=True),
            Route("POST", notices.PATH, Role.ADMIN, self._receive_notices, machines=True),
        )

    async def _health(self, _request: Request) -> HttpResponse:
        """Check the cluster's health now."""
        report = await self.check(fresh=True)
        identity = self._host.identity
        fields = {
            "servedBy": self._host.machine_id,
            "cluster": identity.name if identity else None,
            "members": [member.to_json() for member in report.members],
            "problems": encode(report.problems),
        }
        return reply(report.facts | fields)

    async def _problems(self, _request: Request) -> HttpResponse:
        """List the problems that the last checks found."""
        return reply({"problems": encode(self.current.values()), "time": time.time()})

    async def _receive_notices(self, request: Request) -> HttpResponse:
        """Store a worker's report of a fault that only it can see, such as clock skew."""
        return await notices.receive(self._host.registry.store, request)

    async def send_notices(self, report: Report) -> None:
        """Tell the cluster if this machine has a wrong clock, or another machine's ID."""
        host = self._host
        skew = diagnosis.own_skew(report.members)
        is_clone = bool(host.join_error())  # It is set if another machine has this machine's ID.
        if not (skew or is_clone):
            return
        with suppress(StoreError):  # The next check tries again.
            if self._is_worker:
                await host.members.call("POST", notices.PATH, {"skew": skew, "clone": is_clone})
            else:
                address = host.machine().address
                await notices.post(host.registry.store, host.machine_id, address, skew, is_clone)

    async def run(self) -> None:
        is_member = self._host.identity is not None and not self._is_worker
        pause = _CONFIRM_S  # The agent and the engine are still starting.
        while True:
            await asyncio.sleep(pause)
            report = await self.check()
            is_settled = self.publish(report.problems)
            await self.send_notices(report)
            interval = _MEMBER_INTERVAL_S if is_member or self.current else _INTERVAL_S
            pause = interval if is_settled else _CONFIRM_S

    def publish(self, found: Iterable[Problem]) -> bool:
        """Log and post the problems that two checks in a row have found.

        Return False if this check has found a problem for the first time, so that the caller checks
        again soon. A problem that is not due yet, such as a future expiry, is posted without
        confirmation, because the login message hides it until its time.
        """
        now = time.time()
        by_key = {(problem.kind, problem.subject): problem for problem in found}
        due = {key: problem for key, problem in by_key.items() if problem.not_before <= now}
        not_yet_due = [problem for problem in by_key.values() if problem.not_before > now]
        confirmed = {key: problem for key, problem in due.items() if key in self._seen}
        self._log_new(confirmed)
        self._log_ended(due)
        self.current = confirmed
        self._seen = set(due)
        self._post_for_login([*confirmed.values(), *not_yet_due], now)
        return len(confirmed) == len(due)

    def _log_new(self, confirmed: dict[tuple[str, str], Problem]) -> None:
        for key, problem in confirmed.items():
            logged = self._logged.get(key)
            if not logged or (logged.severity, logged.hint) != (problem.severity, problem.hint):
                log.warning("%s; %s", problem.message, problem.hint)
                self._logged[key] = problem

    def _log_ended(self, due: dict[tuple[str, str], Problem]) -> None:
        # A machine that is cut off cannot tell whether the other problems have ended.
        if {kind for kind, _ in due}.isdisjoint((*_CUT_OFF, "no-member-api")):
            for key in self._logged.keys() - due.keys():
                log.info("no longer a problem: %s", self._logged.pop(key).message)

    def _post_for_login(self, found: Iterable[Problem], now: float) -> None:
        """Store the problems for the login message, except minor ones and those that etcd shows."""
        posted_kinds = {problem.kind for problem in problems.posted(now, self._directory)}
        posting = [
            problem
            for problem in found
            if problem.kind not in _NOT_AT_LOGIN
            and _POSTED_BY_ETCD.get(problem.kind) not in posted_kinds
        ]
        if posting != self._posted and problems.post("fleet-health", posting, self._directory):
            self._posted = posting

    async def check(self, fresh: bool = False) -> Report:
        """Examine the cluster.

        `fresh` is set when a person asks. Nothing is then taken from an earlier check.
        """
        report = Report()
        identity = self._host.identity
        if not self._is_worker:
            await self._check_as_member(report, fresh)
        elif fresh:
            await self._check_fully_as_worker(report)
        else:
            await self._check_cheaply_as_worker(report)
        if identity:
            report.problems += _of_certificates(identity, report.facts)
        # A machine with a wrong clock reports `own-clock`, and tells the others, who list it as
        # `machine-clock`. Drop that second report of the same fault on the machine itself.
        own_notice = ("machine-clock", self._host.machine_id)
        report.problems = _without_consequences(
            [
                problem
                for problem in report.problems
                if (problem.kind, problem.subject) != own_notice
            ]
        )
        return report

    async def _check_as_member(self, report: Report, fresh: bool) -> None:
        """Examine etcd and the registry directly. Each machine of an open cluster does so too."""
        await self._survey(report, fresh)
        if diagnosis.has_quorum(report.members):
            await self._read_registry(report)
        if self._conflicts:
            unhealthy = (
                member.host for member in report.members if member.state is not State.HEALTHY
            )
            report.problems += await self._conflicts.probe(unhealthy)

    async def _check_fully_as_worker(self, report: Report) -> None:
        """Survey etcd while a member makes a fresh check too, and then read the registry."""
        await until_first_error(
            self._survey(report, fresh=True), self._ask_member(report, "health")
        )
        if diagnosis.has_quorum(report.members):
            await self._read_registry(report)

    async def _check_cheaply_as_worker(self, report: Report) -> None:
        """Take the problems that a member already knows, and read the registry.

        etcd is surveyed only if one of the two fails, or if this machine doubts its clock.
        """
        has_answer, has_registry = await until_first_error(
            self._ask_member(report, "problems"), self._read_registry(report)
        )
        if report.doubts_clock or not (has_answer and has_registry):
            await self._survey(report, fresh=False)

    async def _survey(self, report: Report, fresh: bool) -> None:
        report.members = await self._surveyor.survey(self._host.etcd.servers, fresh)
        report.problems += diagnosis.of_etcd(report.members, self._host.identity is not None)
        report.problems += diagnosis.of_clocks(report.members)

    async def _ask_member(self, report: Report, path: str) -> bool:
        """Add the problems that a member reports. Return whether its report can be relied on.

        A member of an older release responds with 404, which is no problem in itself.
        """
        try:
            response = await self._host.members.call("GET", path)
        except StoreError as error:
            if not (isinstance(error, MemberError) and error.status == _NOT_FOUND):
                message = (
                    f"this worker cannot use a member's API, or renew its certificate: {error}"
                )
                hint = (
                    f"check that fleet runs on the members, and that their port {API_PORT} is open;"
                    " if they have new addresses, run `sudo fleetctl member refresh ADDRESS`"
                )
                report.problems.append(Problem("no-member-api", message, hint, "critical"))
            return False
        told = decode(response["problems"])
        if any(problem.kind in _CUT_OFF for problem in told):
            return False  # Only that member may be cut off, so this machine has to look itself.
        report.problems += (problem for problem in told if problem.kind not in _OF_THIS_MACHINE)
        # If a member's clock is known to be wrong, a difference says nothing about this machine.
        if "time" in response and not any(problem.kind == "clock" for problem in told):
            report.doubts_clock = abs(response["time"] - time.time()) > diagnosis.MAX_SKEW_S
        report.facts |= {
            name: response[name] for name in ("scheduler", "backup") if name in response
        }
        return True

    async def _read_registry(self, report: Report) -> bool:
        """Add the problems of scheduling. Only ranges are read, which even a full etcd allows."""
        try:
            async with asyncio.timeout(_READ_S):
                await self._check_registration(report)
                if not self._is_worker:
                    await self._check_scheduler(report)
                    posted, _ = await self._host.registry.store.read(notices.PREFIX)
                    report.problems += notices.problems(posted)
                if self._conflicts:  # Only a member of a secure cluster has it.
                    report.problems += await self._conflicts.read(self._host.registry.store)
                    await self._check_backups(report)
        except (StoreError, TimeoutError) as error:
            message = f"fleet cannot read its registry: {str(error) or 'request timed out'}"
            hint = "see `journalctl -u fleet`, and check fleet's credentials for etcd"
            report.problems.append(Problem("no-registry", message, hint, "critical"))
            return False
        return True

    async def _value(self, key: str) -> bytes | None:
        items, _ = await self._host.registry.store.read(key)
        return next((item.value for item in items if item.key == key), None)

    async def _check_registration(self, report: Report) -> None:
        """Check that this machine is registered, and that no override hides its own metadata."""
        host = self._host
        stored, overrides = await until_first_error(
            *(self._value(f"{kind}/{host.machine_id}") for kind in ("machines", "changed"))
        )
        if stored is None or host.join_error():
            message = "this machine is not registered, so it gets no units"
            hint = "see `journalctl -u fleet`"
            if host.join_error():
                message = f"{message}: {host.join_error()}"
                hint = "give each machine its own ID"
            report.problems.append(Problem("not-registered", message, hint, "critical"))
            return
        own = changes.decode_machine(host.machine_id, stored, overrides)
        # The list of machines is needed only for the problem "every machine is cordoned", which
        # cannot apply unless this machine is cordoned.
        machines = await host.registry.machines() if own.cordoned else (own,)
        report.problems += diagnosis.of_machines(list(map(schema.machine_json, machines)))
        from_token = host.identity.metadata if host.identity else {}
        # For example, fleet.conf says `role=web`, but `fleetctl metadata set` has stored `role=db`.
        # The stored value wins, so editing fleet.conf has no effect, which is reported.
        declared = {**host.settings().metadata, **architecture.declared()}
        for key, value in declared.items():
            # Skip a value that is empty, that is in effect, or that is the join token's.
            if not overrides or value in ("", own.metadata.get(key), from_token.get(key)):
                continue
            if key not in changes.load(overrides).get("metadata", {}):
                continue
            message = f"{key}={value} in this machine's own metadata is overridden by the cluster"
            hint = f"run `fleetctl metadata set {own.id[:8]} {key}={value}`, or remove the setting"
            report.problems.append(Problem("metadata-overridden", message, hint, subject=key))

    async def _check_scheduler(self, report: Report) -> None:
        """Check that there is a scheduler, and that workers cannot choose their group configs.

        A worker that reports `role=db` about itself *claims* the config of the group `role=db`,
        with its secrets. A secure cluster should deny such claims.
        """
        engine = (await self._value("engine") or b"").decode(errors="replace")
        leader, _, _lease = engine.partition(" ")
        report.facts["scheduler"] = leader
        layout = (await self._value("version") or b"").decode(errors="replace")
        if layout not in ("", str(changes.LAYOUT_VERSION)):
            message = f"the registry has the layout {layout}, which this fleetd does not support"
            report.problems.append(
                Problem("registry-layout", message, "update this machine", "critical")
            )
        if not leader:
            report.problems.append(diagnosis.no_scheduler())
        elif self._host.identity:
            from services.cluster.ca import records
            from services.cluster.group_config import keys

            status = await self._value(keys.STATUSES + leader)
            if await self._value(records.BOUND_GROUPS) is None:  # The key that denies claims.
                report.problems.append(diagnosis.open_claims())
            # The cluster denies claims, but only a leader whose status has this field enforces
            # that.
            elif status and keys.BINDS_GROUPS.encode() not in status:
                report.problems.append(diagnosis.open_claims("the scheduler's fleetd is too old"))

    async def _check_backups(self, report: Report) -> None:
        """Add the last good backup to the facts, and a problem if backups fail or are missing."""
        from services.cluster.backup import status
        from services.cluster.ca import records

        with suppress(StoreError, ValueError):  # If etcd is full, another check reports that.
            issuer = records.Trust.decode(await self._value(records.TRUST) or b"{}").issuer
            backups = await status.read(self._host.registry.store)
            last = backups.last_good
            report.facts["backup"] = last and {
                "time": last.time,
                "destination": last.destination,
                "encrypted": last.encrypted,
            }
            is_full = "NOSPACE" in diagnosis.alarms(report.members)
            if problem := status.problem(backups, issuer, time.time(), is_full):
                message, hint, is_failing = problem
                if is_failing:
                    report.problems.append(Problem("backup", message, hint, "critical"))
                else:
                    report.problems.append(Problem("no-backup", message, hint))


def _of_certificates(identity: Identity, facts: Json) -> Iterator[Problem]:
    """Yield the expiries of this machine's certificate and of the CA. Add the CA's to `facts`."""
    # Imported late, to save memory in an open cluster.
    from services.cluster.ca import certificate, token

    now = time.time()
    paths = identity.paths
    try:
        own_expires = certificate.read(paths.certificate.read_text()).expires
        cas = token.fingerprints(paths.ca.read_text()).values()
        ca_expires = max(certificate.read(pem).expires for pem in cas)
        facts["caExpires"] = ca_expires
    except (OSError, ValueError) as error:
        message = f"this machine's certificates cannot be read: {error}"
        yield Problem("certificate-expiry", message, "see `journalctl -u fleet`", "critical")
        return
    hint = "fleet should have renewed it: see `journalctl -u fleet`"
    notice_s = _OVERDUE * identity.certificate_lifetime
    yield diagnosis.expiry("the machine's cluster certificate", own_expires, notice_s, now, hint)
    yield diagnosis.expiry(
        "the cluster's CA", ca_expires, _CA_NOTICE_S, now, "run `fleetctl rotate-ca`"
    )


def _without_consequences(found: Sequence[Problem]) -> list[Problem]:
    """Drop duplicates, and the problems that merely follow from a failure of etcd.

    For example, without a quorum there is no scheduler either, and only the quorum is reported.
    """
    unique = list({(problem.kind, problem.subject): problem for problem in found}.values())
    kinds = {problem.kind for problem in unique}
    if kinds.isdisjoint(("etcd-quorum", "etcd-access", "cluster-full", "cluster-corrupt")):
        return unique
    following = ("no-registry", "not-registered", "no-scheduler")
    return [problem for problem in unique if problem.kind not in following]


def create(host: FeatureHost) -> Monitor:
    return Monitor(host)

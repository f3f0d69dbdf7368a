"""Turns facts about a cluster into problems, each with its cause and the next step.

A problem is critical if the cluster cannot write or schedule, if it has lost a member, or if a unit
has failed.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence

from services.cluster.health.survey import EtcdMember, State
from services.etcd.client.json_api import Json
from services.fleet.client.labels import machine_label
from services.fleet.client.verdicts import ExpectedState, Verdict, judge
from services.fleet.model import START_TIMEOUT_S, Health, Outcome
from services.fleet.unit_state import UnitState
from services.lib.machine.problems import Problem
from services.lib.text.sizes import megabytes_of

WARN_AT, RESERVED_FROM, FULL_AT = 0.7, 0.8, 0.95
"""Fractions of etcd's quota.

From `WARN_AT`, there is a warning. In a secure cluster, etcd refuses large writes of workers from
`RESERVED_FROM`, and all of their writes from `FULL_AT`.
"""
_MAX_REQUEST_BYTES = 3 << 19
"""The largest request that etcd accepts by default, 1.5 MiB."""
_SMALL_WRITE_BYTES = 4096
_FREE_SPACE = (
    "as the administrator, delete the keys that are not needed (`etcdctl del`), drop their history"
    " (`etcdctl compact REVISION`, with the revision from `etcdctl endpoint status -w fields`),"
    " and run `etcdctl defrag --cluster`"
)
_MAX_NAMES = 5
MAX_SKEW_S = 30
_CHECK_CLOCK = "check `timedatectl`, because certificates, tokens and backups depend on the time"
_FIELDS = ("kind", "message", "hint", "severity", "subject")


def has_quorum(members: Iterable[EtcdMember]) -> bool:
    return any(member.state is State.HEALTHY and not member.learner for member in members)


def alarms(members: Sequence[EtcdMember]) -> list[str]:
    """Return the cluster's alarms, as the healthy members report them.

    A member whose own disk fails raises an alarm and leaves the quorum. That alarm does not affect
    the cluster, so it is left out.
    """
    return sorted(
        {name for member in members if member.state is State.HEALTHY for name in member.alarms}
    )


def of_etcd(members: Sequence[EtcdMember], secure: bool) -> list[Problem]:
    """Return the problems of the quorum, of single members and of space."""
    if not has_quorum(members):
        return [_no_quorum(members, secure)]
    voters = [member for member in members if not member.learner]
    # Suppose that only one of three voters responds, but says that it is part of a quorum. Then a
    # second voter must be up, and merely out of this client's reach. In such a partial view, a
    # member that seems to be down gets only a warning.
    is_partial = 2 * sum(member.state is State.HEALTHY for member in voters) <= len(voters)
    problems = []
    for member in members:
        if problem := _of_member(member, secure):
            is_uncertain = is_partial and member.state is State.DOWN
            problems.append(problem._replace(severity="warning") if is_uncertain else problem)
    return [*problems, *_of_space(members, secure)]


def _no_quorum(members: Sequence[EtcdMember], secure: bool) -> Problem:
    """Return the problem of a cluster in which no voter is seen to be part of a quorum.

    If no voter is seen to run, and one refuses this machine, the problem is this machine's access.
    Otherwise it is the quorum, and the hint depends on how many voters run.
    """
    voters = [member for member in members if not member.learner]
    causes = "; ".join(f"{member.host} {_cause(member)}" for member in voters)
    running = sum(member.state is State.NO_QUORUM for member in voters)
    if not running and secure and "permission denied" in causes:
        message = f"the cluster has not given this machine access to etcd: {causes}"
        hint = (
            "on a machine that has just joined, wait until fleet has finished its setup"
            " (`journalctl -u fleet`); an evicted machine has to join again"
        )
        return Problem("etcd-access", message, hint, "critical")
    if not running and any(member.state is State.DENIED for member in voters):
        hint = "check the clock, the certificates and `journalctl -u fleet`; an evicted machine has"
        message = f"etcd and this machine do not accept each other: {causes}"
        return Problem("etcd-access", message, f"{hint} to join again", "critical")
    hint = _quorum_hint(running, len(voters), secure)
    what = "etcd has no quorum" if running else "no etcd member responds"
    message = f"{what}, so nothing can be changed or scheduled: {causes}"
    return Problem("etcd-quorum", message, hint, "critical")


def _quorum_hint(running: int, voters: int, secure: bool) -> str:
    hint = "start the members that are down (`journalctl -u etcd`)"
    if 2 * running > voters:
        hint = "let the members reach each other's port 2380, and see `journalctl -u etcd` on them"
    elif not running and secure:
        hint += (
            "; if they have new addresses, run `sudo fleetctl member refresh ADDRESS`; if all are"
            " lost, run `sudo fleetctl backup restore FILE` on a new one"
        )
    elif secure:
        hint += "; if they are lost for good, run `sudo fleetctl member recover` on a survivor"
    else:
        hint += "; if they are lost for good, restore a snapshot with `etcdutl snapshot restore`"
    return hint


def _cause(member: EtcdMember) -> str:
    if member.state is State.NO_QUORUM and "NOSPACE" in member.alarms:
        return "is not part of a quorum, and its store or its disk is full"
    text = {
        State.NO_QUORUM: "runs, but is not part of a quorum",
        State.DOWN: "does not respond",
        State.UNSTARTED: "was added, but has never started",
        State.FOREIGN: "is not at its address",
        State.DENIED: "refuses the connection",
        State.UNKNOWN: "has no URL that can be used from here",
        State.HEALTHY: "is healthy",
    }[member.state]
    return f"{text} ({member.detail})" if member.detail else text


def _of_member(member: EtcdMember, secure: bool) -> Problem | None:
    """Return the problem of one member of a cluster that has a quorum, or None."""
    host = member.host
    remove = f"fleetctl evict {host}" if secure else f"etcdctl member remove {member.id}"
    check = f"on {host}, check the address, the ports 2379 and 2380 and `journalctl -u etcd`"
    if member.learner:
        message = f"the etcd member {host} is a learner, which does not vote: it {_cause(member)}"
        if secure:
            hint = f"a joining member is promoted once it has caught up; if this lasts, {check}"
        elif member.state is State.HEALTHY:
            hint = f"once it has caught up, run `etcdctl member promote {member.id}`"
        else:
            hint = check
        return Problem("etcd-learner", message, hint, subject=host)
    # A healthy member has a `detail` only if it responds at another URL than it advertises.
    if member.state is State.HEALTHY and member.detail:
        return Problem(
            "etcd-address", f"the etcd member {host} {_cause(member)}", check, subject=host
        )
    if member.state in (State.HEALTHY, State.UNKNOWN):
        return None
    message = f"the etcd member {host} {_cause(member)}"
    hint = f"{check}; if it is lost for good, run `{remove}`"
    return Problem("etcd-member", message, hint, "critical", host)


def _of_space(members: Sequence[EtcdMember], secure: bool) -> Iterator[Problem]:
    raised = alarms(members)
    fullest = fullest_of(members)
    usage = f" ({describe_space(fullest)})" if fullest else ""
    if "CORRUPT" in raised:
        message = "etcd has found corrupt data, and refuses all requests"
        hint = "replace the member that `etcdctl alarm list` names, then run `etcdctl alarm disarm`"
        yield Problem("cluster-corrupt", message, hint, "critical")
    if "NOSPACE" in raised:
        message = f"etcd is full{usage}, so nothing can be changed or scheduled"
        yield Problem(
            "cluster-full", message, f"{_FREE_SPACE} and `etcdctl alarm disarm`", "critical"
        )
    elif fullest and fullest.size >= WARN_AT * fullest.quota:
        yield _filling_up(fullest, usage, secure)


def _filling_up(fullest: EtcdMember, usage: str, secure: bool) -> Problem:
    size = fullest.size
    quota = fullest.quota
    # With a small quota, large writes are refused even below `RESERVED_FROM`. If 6.2 of 8 MiB
    # are used, which is 78 %, one request of 1.5 MiB would already pass `FULL_AT`.
    fits_large_write = size + _MAX_REQUEST_BYTES <= FULL_AT * quota
    fits_small_write = size < FULL_AT * quota - _SMALL_WRITE_BYTES
    if secure and (size >= RESERVED_FROM * quota or not fits_large_write):
        refused = "large writes" if fits_small_write else "all writes"
        message = f"etcd is nearly full{usage}, and refuses {refused} from workers"
        return Problem("cluster-space", message, _FREE_SPACE, "critical")
    message = f"etcd is filling up{usage}, and takes no writes once it is full"
    return Problem("cluster-space", message, _FREE_SPACE)


def fullest_of(members: Iterable[EtcdMember]) -> EtcdMember | None:
    """Return the member that will reach its quota first, if any quota is known."""
    known = [member for member in members if member.quota]
    return max(known, key=lambda member: member.size / member.quota) if known else None


def describe_space(member: EtcdMember) -> str:
    percent = 100 * member.size // member.quota
    return f"{megabytes_of(member.size, member.quota, '.0f')}, {percent}%"


def of_clocks(members: Sequence[EtcdMember]) -> Iterator[Problem]:
    """Name the clocks that differ from those of most members.

    A member's `skew` is by how many seconds its clock is ahead of this machine's. With the skews 0,
    1 and 300, the third member is reported. With 300, 300 and 301, this machine is.
    """
    skews = {member.host: member.skew for member in members if member.skew is not None}
    for host, skew in skews.items():
        difference = skew - _usual(skews.values())
        if abs(difference) > MAX_SKEW_S:
            message = f"the clock of the member {host} is {_relation(difference)} the others"
            yield Problem("clock", message, _CHECK_CLOCK, subject=host)
    if ahead := own_skew(members):
        message = f"this machine's clock is {_relation(ahead)} the members'"
        yield Problem("own-clock", message, _CHECK_CLOCK)


def own_skew(members: Sequence[EtcdMember]) -> int:
    """Return by how many seconds this machine's clock is ahead, or 0 if a member agrees with it."""
    skews = [member.skew for member in members if member.skew is not None]
    if skews and all(abs(skew) > MAX_SKEW_S for skew in skews):
        return -_usual(skews)
    return 0


def machine_clock(machine_id: str, label: str, skew: int) -> Problem:
    message = f"the clock of the machine {label} is {_relation(skew)} the members'"
    return Problem("machine-clock", message, _CHECK_CLOCK, subject=machine_id)


def _usual(skews: Iterable[int]) -> int:
    """Return the median. Of two middle values, take the one closer to this machine's clock."""
    ordered = sorted(skews)
    return min(ordered[(len(ordered) - 1) // 2], ordered[len(ordered) // 2], key=abs)


def _relation(skew: int) -> str:
    direction = "ahead of" if skew > 0 else "behind"
    for unit, seconds in (("days", 86400), ("hours", 3600), ("minutes", 60)):
        if abs(skew) >= 2 * seconds:
            return f"{abs(skew) / seconds:.0f} {unit} {direction}"
    return f"{abs(skew)} seconds {direction}"


def no_scheduler() -> Problem:
    hint = "on a member, check `systemctl status fleet`, and that `disable_engine` is not set"
    message = "no machine runs fleet's scheduler, so no unit is placed or moved"
    return Problem("no-scheduler", message, hint, "critical")


def of_machines(machines: Sequence[Json]) -> Iterator[Problem]:
    """Judge the running machines, as the API lists them."""
    if not machines:
        hint = "see `journalctl -u fleet` on a machine"
        yield Problem("no-machine", "no machine is registered", hint, "critical")
    elif all(machine.get("cordoned") for machine in machines):
        message = "every machine is cordoned, so no unit can be placed"
        yield Problem("all-cordoned", message, "run `fleetctl uncordon MACHINE`", "critical")
    for machine in machines:
        label = machine_label(machine["id"], machine.get("primaryIP", ""))
        if machine.get("diskFull"):
            message = f"the disk of {label} is full, so it gets only units that fit nowhere else"
            yield Problem(
                "machine-disk", message, "free space in /var there", subject=machine["id"]
            )
        if kept := machine.get("kept"):
            message = f"{label} keeps units that the registry has lost or changed: {_some(kept)}"
            hint = "decide about them with `fleetctl recover`"
            yield Problem("kept-units", message, hint, subject=machine["id"])


def of_units(units: Iterable[Json], machines: Sequence[Json]) -> Iterator[Problem]:
    """Name the units that should run and have no running machine. `units` has no global ones.

    A launched unit that keeps a machine which is down, as for its data, is an outage.
    """
    running = {machine["id"] for machine in machines}
    down: list[str] = []
    waiting: list[str] = []
    for unit in units:
        desired = unit.get("desiredState", "inactive")
        machine_id = unit.get("machineID")
        if desired != "inactive" and not unit.get("finished") and machine_id not in running:
            if machine_id and desired == "launched":
                down.append(unit["name"])
            else:
                waiting.append(unit["name"])
    if down:
        message = f"units are waiting for their machine, which is down: {_some(down)}"
        yield Problem("waiting-units", message, f"run `fleetctl explain {down[0]}`", "critical")
    if waiting:
        message = f"units are waiting for a machine: {_some(waiting)}"
        yield Problem("waiting-units", message, f"run `fleetctl explain {waiting[0]}`")


def of_states(units: Iterable[Json], states: Iterable[UnitState], now: float) -> Iterator[Problem]:
    """Name the units that have failed on a machine, or that have never got ready there.

    `judge` is the test that fleetctl applies after it has started a unit. Its verdict `SKIPPED`,
    for a unit that systemd has not started, as for an unmet condition, is no failure here. A state
    whose unit is not among `units` is ignored.
    """
    desired = {unit["name"]: unit.get("desiredState") for unit in units}
    failed = set()
    for state in states:
        goal = ExpectedState(launched=desired.get(state.name) == "launched")
        verdict = judge(state, goal, waited_s=0.0)
        is_starting = state.health == Health.STARTING
        is_late = is_starting and state.knows_since and now > state.since + START_TIMEOUT_S
        is_crashing = state.outcome == Outcome.CRASH_LOOP
        has_failed = verdict.is_failure and verdict is not Verdict.SKIPPED
        if has_failed or is_late or is_crashing or state.active == "failed":
            failed.add(state.name)
    if names := sorted(failed & desired.keys()):
        message = f"units have failed: {_some(names)}"
        hint = f"run `fleetctl explain {names[0]}`"
        yield Problem("failed-units", message, hint, "critical")


def unpinned_data(names: Sequence[str], older: Sequence[str]) -> Problem:
    message = (
        f"the older release on {_some(older)} would move these units away from their volumes if it"
        f" ran the scheduler: {_some(names)}"
    )
    return Problem("unpinned-data", message, "update those machines")


def of_enrolled(rows: Iterable[Json]) -> Iterator[Problem]:
    """Judge the machines of a secure cluster, as `list-certificates` shows them."""
    for row in rows:
        label = machine_label(row["id"], row["address"])
        is_member = row["role"] == "member"
        evict = f"if it is lost for good, run `fleetctl evict {row['id'][:8]}`"
        if row["state"] == "down":
            message = f"fleet is not running on the {row['role']} {label}, or cannot reach etcd"
            hint = f"check `systemctl status fleet` and the clock there; {evict}"
            yield Problem(
                "machine-down", message, hint, "critical" if is_member else "warning", row["id"]
            )
        # etcd's member list no longer has this machine. With "replaced", another member has its
        # address now. Until it is evicted, the CA's key on its disk stays valid.
        elif row["state"] in ("removed", "replaced"):
            message = f"the former member {label} is not evicted, so its disk controls the cluster"
            hint = f"run `sudo fleetctl member rejoin` on it, or `fleetctl evict {row['id'][:8]}`"
            yield Problem("former-member", message, hint, subject=row["id"])
        elif row["state"] == "up" and row["problem"]:
            hint = "see `journalctl -u fleet` there"
            has_expired = "expired" in row["problem"]
            message = f"the certificate of {label} needs attention: {row['problem']}"
            yield Problem(
                "certificate", message, hint, "critical" if has_expired else "warning", row["id"]
            )


def of_grants(useless: Mapping[str, str]) -> Iterator[Problem]:
    """`useless` maps read-only prefixes to the wider grants that make them writable."""
    for prefix, wider in useless.items():
        message = (
            f"{prefix} was granted read-only, but the grant of {wider} lets workers write there"
        )
        hint = f"run `fleetctl grant revoke {wider}`, and grant narrower prefixes"
        yield Problem("grant-overlap", message, hint, subject=prefix)


def open_claims(why: str = "") -> Problem:
    """Return the problem that workers can choose their own config groups.

    If `why` is empty, the cause is that the cluster's setting allows such claims. Otherwise the
    setting denies them but is not enforced, and `why` is the cause, such as an old scheduler.
    """
    message = "root on a worker can claim any group in its fleet.conf, and read that group's config"
    if why:
        return Problem("group-claims", f"{message}, because {why}", "update all members")
    return Problem("group-claims", message, "run `fleetctl config claims deny`")


def expiry(what: str, expires: float, notice_s: float, now: float, hint: str) -> Problem:
    """Return the problem of a certificate, which is hidden until `notice_s` before its end."""
    if expires <= now:
        return Problem(
            "certificate-expiry", f"{what} expired on {date(expires)}", hint, "critical", what
        )
    message = f"{what} expires on {date(expires)}"
    return Problem(
        "certificate-expiry", message, hint, "warning", what, not_before=expires - notice_s
    )


def encode(found: Iterable[Problem]) -> list[Json]:
    """Return the API's form of the problems that are due, the critical ones first."""
    due = (problem for problem in found if problem.not_before <= time.time())
    ordered = sorted(due, key=lambda problem: problem.severity != "critical")
    return [{name: getattr(problem, name) for name in _FIELDS} for problem in ordered]


def decode(rows: Iterable[Json]) -> list[Problem]:
    return [Problem(*(row[name] for name in _FIELDS)) for row in rows]


def date(seconds: float) -> str:
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(seconds))


def _some(names: Sequence[str]) -> str:
    more = len(names) - _MAX_NAMES
    return ", ".join(names[:_MAX_NAMES]) + (f" and {more} more" if more > 0 else "")

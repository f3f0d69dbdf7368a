"""Waiting for the rollouts that a `config` command has started, and describing their state.

`services.cluster.group_config.report` builds the status that is polled here, and explains the
states of groups and machines. A revision's `outcome` is `pending` during its rollout, and then
`applied`, `failed`, or `superseded` by a newer revision.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator, Sequence
from urllib.parse import urlencode

from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.labels import machine_label
from services.fleet.ctl.flags import Arguments
from services.lib.text.controls import replace_unprintable
from services.lib.text.plural import counted

POLL_S = 0.25
OUTAGE_S = 180.0
"""How long the API or the leader may be away. A config can restart or cut off their machines."""
POSTPONED_S = 60.0
"""How long to wait if every machine that could try a revision has postponed it."""
_MAX_LOAD = 0.1
"""The share of the server's time that polling may take, however large the cluster is."""
_REQUEST_S = 15.0
_ACTIVE = ("rolling out", "catching up", "reverting")
"""The states of a group whose rollout has not ended."""
_SKIPPED = ("down", "excluded", "postponed", "unsupported")
"""The states of a machine that a rollout does not wait for."""


def call(
    client: Client, method: str, path: str, body: Json | None = None, wait: float = _REQUEST_S
) -> Json:
    """Send a request to the config API. Raises FleetError."""
    try:
        return client.call(method, path, body, wait)
    except ApiError as error:
        # A route's own 404 has a hint. One without means that the server lacks the route.
        if error.code != 404 or error.hint:
            raise
        hint = "update its machine, or choose another one with --endpoint"
        raise FleetError("this fleet server does not store configs", hint) from error


def read_status(client: Client, groups: Sequence[str]) -> Json:
    """Return the status of some groups, or of all."""
    return call(client, "GET", f"config?{urlencode({'group': groups}, doseq=True)}")


def follow(client: Client, edits: Sequence[Json], flags: Arguments) -> int:
    """Report what a request has changed, wait for the machines, and return the exit status."""
    rollouts = [_Rollout(edit, quiet=flags.json) for edit in edits]
    try:
        _await_end(client, rollouts, wait=not flags.no_block)
    except KeyboardInterrupt:
        print("\nThe rollout goes on. To follow it: fleetctl config status", file=sys.stderr)
        raise
    if flags.json:
        print(json.dumps([rollout.result for rollout in rollouts], indent=2))
    if errors := [rollout.error for rollout in rollouts if rollout.error]:
        raise FleetError("\n".join(errors), "see each machine's state: fleetctl config status")
    return 0


def _await_end(client: Client, rollouts: Sequence[_Rollout], *, wait: bool) -> None:
    for status in _poll(client, [rollout.group for rollout in rollouts]):
        by_name = {group["group"]: group for group in status["groups"]}
        for rollout in rollouts:
            if not rollout.ended:
                rollout.update(by_name[rollout.group], wait=wait)
        if all(rollout.ended for rollout in rollouts):
            break


def _poll(client: Client, groups: Sequence[str]) -> Iterator[Json]:
    """Yield the status again and again. Raises FleetError after a long outage."""
    last_progress = time.monotonic()
    reported = ""
    while True:
        started = time.monotonic()
        try:
            status = read_status(client, groups)
        except ApiError as error:
            if 0 < error.code < 500:  # A refusal. The code 0 means that there was no response.
                raise
            problem = error.message
            pause = 4 * POLL_S
        else:
            problem = status["stalled"]
            pause = (time.monotonic() - started) / _MAX_LOAD
            yield status
        if not problem:
            last_progress = time.monotonic()
            reported = ""
        elif time.monotonic() - last_progress > OUTAGE_S:
            raise FleetError(
                f"the change is stored, but its outcome is unknown: {problem}",
                "check it later: fleetctl config status",
            )
        elif not reported:
            reported = problem
            print(f"waiting: {problem}", file=sys.stderr)
        time.sleep(min(max(POLL_S, pause), 5.0))


class _Rollout:
    """The progress of one group. `edit` is the API's response to the change."""

    def __init__(self, edit: Json, quiet: bool) -> None:
        self.group = edit["group"]
        self._number = edit["revision"]
        self.result = edit
        self.ended = False
        self.error = ""
        self._edit = edit
        self._quiet = quiet
        self._shown: dict[str, str] = {}
        self._deadline = time.monotonic() + POSTPONED_S
        if edit["changed"]:
            self._say(f"stored revision {self._number}")
        elif edit["retried"]:
            self._say(f"unchanged; trying again on {counted(edit['retried'], 'machine')}")
        else:
            self._say(f"unchanged at revision {self._number}" if self._number else "has no config")

    def update(self, group: Json, wait: bool) -> None:
        """Print what has changed, and decide whether the rollout has ended."""
        revisions = group["revisions"]
        machines = group["machines"]
        revision: Json = next(
            (entry for entry in revisions if entry["revision"] == self._number), {}
        )
        # A revision that is no longer listed has been pushed out by newer ones. The number 0 means
        # that the group has no config, so there is nothing to apply.
        outcome = revision.get("outcome", "superseded" if self._number else "applied")
        self.result = self._edit | {"outcome": outcome, "machines": machines}
        if not wait:
            self.ended = True
            if not machines and not revision.get("removal"):
                self._say_waiting(machines)
            return
        # If another revision is being rolled out, the machines' states are about that one.
        another_is_pending = any(
            entry["outcome"] == "pending" and entry is not revision for entry in revisions
        )
        if not another_is_pending:
            self._show_machines(machines, revision, outcome)
            if self._goes_on(group):
                return
        self.ended = True
        self._conclude(machines, revision, outcome)

    def _show_machines(self, machines: Sequence[Json], revision: Json, outcome: str) -> None:
        busy_last = sorted(machines, key=lambda row: row["state"] in ("applying", "reverting"))
        for machine in busy_last:
            self._show(machine, failed=outcome == "failed", removal=bool(revision.get("removal")))

    def _goes_on(self, group: Json) -> bool:
        """Return whether the rollout is active, or a machine that postponed it may yet begin."""
        postponed = any(machine["state"] == "postponed" for machine in group["machines"])
        may_recover = (
            group["state"] == "waiting" and postponed and time.monotonic() < self._deadline
        )
        return bool(group["state"] in _ACTIVE or may_recover)

    def _conclude(self, machines: Sequence[Json], revision: Json, outcome: str) -> None:
        """Set `error`, or print the result of a rollout that has not failed."""
        failed = [_label(machine) for machine in machines if machine["state"] == "failed"]
        if outcome == "failed":
            self.error = f"{self.group}: {_failure(revision)}"
        elif outcome == "superseded":
            self.error = f"{self.group}: a newer revision has replaced revision {self._number}"
        elif failed:
            self.error = (
                f"{self.group}: revision {self._number} could not be applied on "
                + ", ".join(failed)
            )
        elif outcome == "pending":
            self._say_waiting(machines)
        elif self._number:
            self._say(_success(revision, machines))

    def _show(self, machine: Json, failed: bool, removal: bool) -> None:
        """Print a machine's state if it has changed. `failed` and `removal` describe the revision.

        A machine that is done is shown only if the rollout has affected it.
        """
        described = self._describe(machine, failed, removal)
        if not described or machine["state"] == "queued":
            return
        text, detail = described
        if self._shown.get(machine["id"]) != text:
            self._shown[machine["id"]] = text
            self._say(f"{_label(machine)}: {text}" + (f" ({detail})" if detail else ""))

    def _describe(self, machine: Json, failed: bool, removal: bool) -> tuple[str, str] | None:
        """Return a machine's state in words and its details, or None if it is not affected."""
        state = machine["state"]
        detail = machine["detail"]
        installed = f"revision {machine['revision']}" if machine["revision"] else "no config"
        was_shown = machine["id"] in self._shown
        notes = "; ".join((*machine["templateErrors"], *machine["notes"]))
        if state == "down" and detail:  # It was not skipped: the revision has failed on it.
            return state, ""
        if state in _SKIPPED:
            return f"{state}, skipped", detail
        if state not in ("current", "reverted"):
            return state, detail
        # The machine is done. If the revision has failed, it was affected if it was seen changing
        # or is the one on which it failed (`reverted`). Otherwise a new revision affects every
        # machine, and a repeated one only those that were seen changing.
        if failed and (was_shown or state == "reverted"):
            return f"reverted to {installed}", "; ".join(filter(None, (detail, notes)))
        if not failed and (was_shown or self._edit["changed"]):
            return "removed" if removal else "applied", notes
        return None

    def _say_waiting(self, machines: Sequence[Json]) -> None:
        self._say(_why_waiting(machines))
        if not machines and "=" in self.group:
            self._say(f"to add a machine: fleetctl metadata set MACHINE {self.group}")

    def _say(self, text: str) -> None:
        if not self._quiet:
            print(f"{self.group}: {replace_unprintable(text)}", flush=True)


def summary(group: Json) -> str:
    """Describe the state of a group in one line."""
    state = group["state"]
    machines = group["machines"]
    if not group["revisions"]:
        return f"{group['group']}: the registry has lost this config; its machines keep it"
    last = group["revisions"][-1]
    if last["outcome"] == "failed":
        verb = "reverting" if state == "reverting" else "reverted"
        text = f"{_failure(last)}; {verb}"
    elif state == "waiting":
        text = f"revision {last['revision']} is waiting: {_why_waiting(machines)}"
    elif last["outcome"] == "pending":
        done = sum(machine["state"] == "current" for machine in machines)
        total = counted(len(machines), "machine")
        text = f"revision {last['revision']} is rolling out: {done} of {total} done"
    else:
        text = _success(last, machines)
    return f"{group['group']}: {text}"


def _success(revision: Json, machines: Sequence[Json]) -> str:
    done = sum(machine["state"] in ("current", "reverted") for machine in machines)
    if revision.get("removal"):
        keeping = sum(bool(machine["revision"]) for machine in machines)
        return "the config is removed" + (
            f", except on {counted(keeping, 'machine')}" if keeping else ""
        )
    total = counted(len(machines), "machine")
    return f"revision {revision['revision']} is applied on {done} of {total}"


def _failure(revision: Json) -> str:
    machine = machine_label(revision["machineID"], revision.get("primaryIP", ""))
    return replace_unprintable(
        f"revision {revision['revision']} failed on {machine}: {revision['reason']}"
    )


def _why_waiting(machines: Sequence[Json]) -> str:
    if not machines:
        return "no machine matches; the first one that does will try the config"
    return "no machine has applied it yet; the first one that is ready will try it"


def _label(machine: Json) -> str:
    return replace_unprintable(machine_label(machine["id"], machine["primaryIP"]))

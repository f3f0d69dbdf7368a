"""The update agent's entries in the machine's list of problems.

A pinned version is not a problem, and neither are updates that the owner has turned off.
"""

from __future__ import annotations

from collections.abc import Iterator

from services.lib.machine.problems import Problem
from services.lib.release import development
from services.update.ctl.show import Snapshot
from services.update.machine import support
from services.update.machine.boot import utc_now
from services.update.machine.status import Installation, Result

_STATUS = "see: strakectl status"


def problems(snapshot: Snapshot) -> Iterator[Problem]:
    """Yield the reasons why the machine does not get to the release that it should run."""
    # `./strake push` has put a development image or files on the machine.
    if snapshot.modified:
        yield Problem("modified", *development.describe(snapshot.modified))
    yield from _update_problems(snapshot)
    yield from _reboot_problems(snapshot)
    for entry in snapshot.extensions.entries:
        if entry.problem:
            message = f"the extension {entry.name} is not loaded: {entry.problem}"
            hint = entry.hint or "see: strakectl extension list"
            yield Problem("extension-not-loaded", message, hint, "critical", entry.name)
    # Each of these notes names a drain hook or a health check that cannot be run.
    for note in snapshot.reboot.notes:
        yield Problem("hook-skipped", note, "repair the file, or delete it")
    if message := support.warning(snapshot.support_end, utc_now().date()):
        hint = "move to a release with a longer support period; see: strakectl update --dry-run"
        yield Problem("support-end", message, hint)


def _update_problems(snapshot: Snapshot) -> Iterator[Problem]:
    for error in filter(None, (*snapshot.errors, snapshot.settings.rebuilder_policy.error)):
        yield Problem("update-settings", f"updates stand still: {error.message}", error.hint)
    if failure := snapshot.failure:
        message = f"the last update attempt failed: {failure.message}"
        yield Problem("update-failed", message, failure.hint or "try again: sudo strakectl update")
    # The owner requires that independent rebuilders have reproduced a release, and too few have.
    # The release is `disputed` if a rebuilder got a different digest.
    if awaited := snapshot.awaited:
        kind = "update-not-reproducible" if awaited.disputed else "update-awaits-rebuilders"
        yield Problem(kind, awaited.message, awaited.hint, subject=awaited.version)
    # The last update is reported only while the machine runs the release that it rolled back to.
    for last in snapshot.state.history[-1:]:
        if last.result is Result.FAILED and str(last.previous) == snapshot.version:
            yield _rolled_back(last)


def _reboot_problems(snapshot: Snapshot) -> Iterator[Problem]:
    reboot = snapshot.reboot
    if reboot.postponed is not None:
        message = f"the reboot is postponed: {reboot.postponed.message}"
        yield Problem("reboot-postponed", message, reboot.postponed.hint or _STATUS)
    # No reboot is scheduled (`at`), and the update server is not holding it back (`held`).
    elif reboot.pending and reboot.at is None and not reboot.held:
        purpose = f" to start {snapshot.status.version}" if snapshot.status.version else ""
        message = f"a reboot is needed{purpose}, and automatic reboots are off"
        yield Problem("reboot-needed", message, "when you are ready: sudo systemctl reboot")
    # The machine has not given back the cluster's reboot lock that it took for its last reboot.
    if reboot.holding is not None:
        yield Problem("reboot-lock-held", reboot.holding.message, reboot.holding.hint or _STATUS)


def _rolled_back(entry: Installation) -> Problem:
    version = entry.version
    previous = entry.previous
    again = f"wait for a newer release, or try again: sudo strakectl update --to {version}"
    if entry.retry_at:
        message = f"{version} is tried again, because {entry.cause} on it and on {previous}"
        hint = "see the last lines: strakectl history"
    elif entry.cause:
        message = f"{version} was rolled back to {previous}, because {entry.cause}"
        hint = f"see why with `strakectl history`; {again}"
    else:
        message = f"{version} failed to boot, and was rolled back to {previous}"
        hint = f"see why with `journalctl -u strake-health`; {again}"
    return Problem("update-rolled-back", message, hint, subject=str(version))

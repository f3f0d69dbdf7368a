"""Boots a machine with the last config that was committed. Neither part needs etcd."""

from __future__ import annotations

import threading
from collections.abc import Callable

from services.config.apply.units import BOOT_TARGETS
from services.config.desired import Command, Frequency, Script
from services.config.group_config import file_copies, revert, transaction, units
from services.config.group_config.store import Request, Store
from services.config.group_config.system import LONG_TIMEOUT_S, System
from services.lib.systemd import systemctl

START_UNIT = "strake-cluster-config-start.service"

_ADDRESS_TIMEOUT_S = 60
_HEAD_START_S = 10
"""How long fleet waits for unit commands. One of them may be waiting for fleet."""


def restore_files(store: Store, system: System) -> None:
    """Revert a transaction that was not committed, and write the files that are missing or differ.

    This runs early, but systemd has already read the units. Raises OSError.
    """
    undo = store.undo()
    changed = revert.finish(store, system, at_boot=True)
    state = store.state()
    wanted = store.wanted(state)
    live = store.live
    originals = store.runtime / "originals"
    if not originals.exists():  # /run starts empty, so its originals are saved again at each boot
        originals.mkdir()
        for path in filter(file_copies.is_volatile, state.held):
            file_copies.copy(live.slot(path), store.originals.slot(path))
    stale = [
        path
        for path in state.held
        if not file_copies.may_differ(wanted.slot(path), live.slot(path), state.keeps_edits)
        and not file_copies.same(wanted.slot(path), live.slot(path))
    ]
    try:
        file_copies.install(dict.fromkeys(stale, wanted), live)
    finally:
        # systemd has read the units of the reverted transaction, and may be starting its new ones.
        if undo and undo.id != state.id and undo.added:
            system.run(systemctl.unit_command("stop", *undo.added, wait=False), quiet=True)
        has_work = state.commands or state.bootcmd or state.addresses
        _reload_and_start(system, (*changed, *stale), (START_UNIT,) if has_work else ())


def _reload_and_start(system: System, paths: tuple[str, ...], to_start: tuple[str, ...]) -> None:
    """Reload what reads `paths`, and start units. After a daemon-reload, start the boot targets."""
    commands = units.reload_commands(paths)
    for command in commands:
        system.run(command)
    targets = BOOT_TARGETS if systemctl.command("daemon-reload") in commands else ()
    if names := (*targets, *to_start):
        system.run(systemctl.command("--no-block", "start", *names))


def start_units(store: Store, system: System, release_fleet: Callable[[], object]) -> list[str]:
    """Run `bootcmd` and the unit commands, once there is an address. Return the failures.

    fleet does not start until `release_fleet` is called. That happens after `_HEAD_START_S`, before
    a command for fleet itself, or at the end, whichever comes first.
    """
    deadline = system.now() + _ADDRESS_TIMEOUT_S
    while not system.has_addresses() and system.now() < deadline:
        system.sleep(0.2)
    timer = threading.Timer(_HEAD_START_S, release_fleet)
    timer.daemon = True
    timer.start()
    with store.locked():
        _follow_addresses(store, system)
    state = store.state()
    failures = []
    for commands in state.bootcmd:
        lines = tuple(Command(**command) for command in commands)
        failures += system.run_script(Script("bootcmd", Frequency.BOOT, lines))
    for verb, name in state.commands:
        if name.startswith("fleet."):
            release_fleet()
        if failure := system.run(systemctl.unit_command(verb, name), LONG_TIMEOUT_S).failure:
            failures.append(f"`systemctl {verb} {name}` {failure}")
    timer.cancel()
    release_fleet()
    return failures


def _follow_addresses(store: Store, system: System) -> None:
    """Apply the config again if the machine has come up with other addresses."""
    state = store.state()
    known = system.addresses()
    if any(known.get(name, used) != used for name, used in state.addresses.items()):
        transaction.attempt(Request(state.serial, state.layers), store, system, in_cluster=False)

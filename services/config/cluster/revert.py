"""Ends a trial that has an undo record: completes it if it was committed, or else takes it back.

Every step can be repeated, and the record is removed last, so a revert can itself be interrupted.
"""

from __future__ import annotations

from contextlib import suppress

from services.config.cluster import kernel, shelves, units
from services.config.cluster.store import Result, State, Store, Undo
from services.config.cluster.system import LONG_TIMEOUT_S, System
from services.config.cluster.templates.render import Renderer
from services.config.cluster.templates.resources import Resource
from services.config.errors import ConfigError
from services.lib import files

_RECONNECT_S = 5


def finish(store: Store, system: System, *, at_boot: bool = False) -> list[str]:
    """End the recorded trial, if there is one, and return the paths that were restored.

    `at_boot` means that the machine has restarted since, and that no units are running yet.

    Raises:
        OSError: a file cannot be restored. The record stays for another attempt.
    """
    undo, state = store.undo(), store.state()
    restored: list[str] = []
    if undo and undo.id == state.id:
        store.save_result(Result(undo.serial, "applied", notes=state.notes))
    elif undo:
        store.release_reserve()
        cause = "the machine restarted" if at_boot else "the attempt was stopped or took too long"
        reason = undo.reason or f"{cause} before the config had proved healthy"
        try:
            restored = _restore_files(undo, store) if at_boot else _revert(undo, state, store, system)
        except OSError as error:
            reason += f"; {error.filename} is not restored yet: {(error.strerror or '').lower()}"
            raise
        finally:
            store.save_result(Result(undo.serial, "failed", reason))
    store.clean_up()
    return restored


def _restore_files(undo: Undo, store: Store, *, volatile: bool = False) -> list[str]:
    paths = [
        path
        for path in undo.paths
        if (volatile or not shelves.is_volatile(path))
        and not shelves.same(store.before.slot(path), store.live.slot(path))
    ]
    for home in map(store.live.slot, undo.homes):
        if shelves.is_directory(home):
            files.remove_tree(home)
    shelves.install(dict.fromkeys(paths, store.before), store.live)
    return paths


def _revert(undo: Undo, state: State, store: Store, system: System) -> list[str]:
    if system.is_stopping():
        return _restore_files(undo, store)
    for name in ("bootcmd", "runcmd"):
        system.stop_script(name)
    if started := [name for name in undo.touched if name not in undo.running]:
        system.run(("systemctl", "stop", "--", *started), LONG_TIMEOUT_S)
    restored = _restore_files(undo, store, volatile=True)
    kernel.write(undo.kernel, store.live)
    # A failed unit may have used up its start limit, and must not count as failing next time.
    if names := [*started, *undo.running]:
        system.run(("systemctl", "reset-failed", "--", *names))
    for command in units.reload_commands(restored):
        system.run(command)
    if undo.firewall is not None and undo.reason.startswith("the machine has no contact"):
        _reconnect(undo.firewall, system)
    for verb, chosen in (
        ("restart", [name for name in undo.running if name in undo.touched]),
        ("start", [name for name in undo.running if name not in undo.touched]),
    ):
        if chosen:
            system.run(("systemctl", verb, "--", *chosen), LONG_TIMEOUT_S)
    renderer = Renderer(store, system, store.wanted(state))
    templates = [Resource(**each) for each in state.templates if each["dest"] in restored]
    for template in templates:
        renderer.request_reload(template)
    renderer.reload(templates)
    return restored


def _reconnect(firewall: list[str], system: System) -> None:
    """Undo what a unit or a command may have done to the network, if the files were not enough."""
    system.sleep(_RECONNECT_S)
    with suppress(ConfigError):
        if system.ask().is_member:
            return
    kernel.remove_new_firewall_rules(firewall, system)
    with suppress(ConfigError):
        system.ask()
        return
    system.run(("systemctl", "try-restart", "systemd-networkd.service"))

"""Ends a transaction that has an undo record: completes it if it was committed, or reverts it.

Every step can be repeated, and the record is removed last, so a revert can itself be interrupted.
"""

from __future__ import annotations

from contextlib import suppress

from services.config.errors import ConfigError
from services.config.group_config import file_copies, health, kernel, units
from services.config.group_config.store import Result, Store, Undo
from services.config.group_config.system import LONG_TIMEOUT_S, System
from services.config.group_config.templates.render import Renderer
from services.config.group_config.templates.resources import Resource
from services.lib import files
from services.lib.systemd import systemctl

_RECONNECT_S = 5
_NETWORKD_DROP_IN = "/run/systemd/networkd.conf.d/zz-reconnect.conf"
_DELETE_FOREIGN = "[Network]\nManageForeignRoutes=yes\nManageForeignRoutingPolicyRules=yes\n"


def finish(store: Store, system: System, *, reason: str = "", at_boot: bool = False) -> list[str]:
    """End the recorded transaction, if there is one, and return the paths that were restored.

    `at_boot` means that the machine has restarted since, and that no units are running yet.

    Raises:
        OSError: a file cannot be restored. The record stays for another attempt.
    """
    undo = store.undo()
    state = store.state()
    restored: list[str] = []
    if undo and undo.id == state.id:  # it was committed
        store.save_result(Result(undo.serial, "applied", "", state.notes, undo.concerns_metadata))
    elif undo:
        store.release_reserve()
        # Around a reboot, only the files need restoring, since the boot starts the units afresh.
        is_rebooting = at_boot or system.is_stopping()
        cause = (
            "the machine restarted" if is_rebooting else "the attempt was stopped or took too long"
        )
        reason = reason or f"{cause} before the config had proved healthy"
        try:
            if is_rebooting:
                restored = _restore_files(undo, store)
            else:
                is_cut_off = reason.startswith(health.NO_CONTACT)
                restored = _revert(undo, store, system, is_cut_off)
        except OSError as error:
            reason += f"; {error.filename} is not restored yet: {(error.strerror or '').lower()}"
            raise
        finally:
            store.save_result(Result(undo.serial, "failed", reason))
    store.clean_up()
    return restored


def _restore_files(undo: Undo, store: Store, *, volatile: bool = False) -> list[str]:
    """Put back the files, and return those that differed. `volatile` includes /run and /tmp."""
    paths = [
        path
        for path in undo.paths
        if (volatile or not file_copies.is_volatile(path))
        and not file_copies.same(store.before.slot(path), store.live.slot(path))
    ]
    for home in map(store.live.slot, undo.homes):
        if file_copies.is_directory(home):
            files.remove_tree(home)
    file_copies.install(dict.fromkeys(paths, store.before), store.live)
    return paths


def _revert(undo: Undo, store: Store, system: System, is_cut_off: bool) -> list[str]:
    """Restore the files, units and network of a running machine. Return the restored paths."""
    for name in ("bootcmd", "runcmd"):
        system.stop_script(name)
    if started := [name for name in undo.touched if name not in undo.running]:
        system.run(systemctl.unit_command("stop", *started), LONG_TIMEOUT_S)
    restored = _restore_files(undo, store, volatile=True)
    kernel.write(undo.kernel, store.live)
    # A failed unit may have used up its start limit, and must not count as failing next time.
    if names := [*started, *undo.running]:
        system.run(systemctl.unit_command("reset-failed", *names), quiet=True)
    for command in units.reload_commands(restored):
        system.run(command)
    _resume_units(undo, system)
    if is_cut_off:
        _reconnect(undo, store, system)
    # New firewall rules are removed here only if a network path that worked before is still lost.
    has_new_rules = undo.reachable and undo.firewall not in (None, kernel.firewall(system))
    if has_new_rules and health.lost_paths(system, undo.reachable, _RECONNECT_S):
        kernel.remove_new_firewall_rules(undo.firewall or [], system)
    _reload_templates(restored, store, system)
    return restored


def _resume_units(undo: Undo, system: System) -> None:
    for verb, chosen in (
        ("restart", [name for name in undo.running if name in undo.touched]),
        ("start", [name for name in undo.running if name not in undo.touched]),
    ):
        if chosen:
            system.run(systemctl.unit_command(verb, *chosen), LONG_TIMEOUT_S)


def _reload_templates(restored: list[str], store: Store, system: System) -> None:
    state = store.state()
    renderer = Renderer(store, system, store.wanted(state))
    templates = [Resource(**fields) for fields in state.templates if fields["dest"] in restored]
    for template in templates:
        renderer.request_reload(template)
    renderer.reload(templates)


def _reconnect(undo: Undo, store: Store, system: System) -> None:
    """Undo what a unit or a command may have done to the network, if the files were not enough."""
    if undo.firewall is not None and not _has_contact(undo, system):
        kernel.remove_new_firewall_rules(undo.firewall, system)
    if _has_contact(undo, system):
        return
    # networkd normally keeps the routes and rules that it has not added itself.
    drop_in = store.live.slot(_NETWORKD_DROP_IN)
    try:
        with suppress(OSError):
            drop_in.parent.mkdir(parents=True, exist_ok=True)
            drop_in.parent.chmod(0o755)
            drop_in.write_text(_DELETE_FOREIGN)
            drop_in.chmod(0o644)
        system.run(systemctl.command("try-restart", "systemd-networkd.service"))
    finally:
        with suppress(OSError):
            drop_in.unlink()
            drop_in.parent.rmdir()


def _has_contact(undo: Undo, system: System) -> bool:
    try:
        health.contact(system, as_member=undo.was_member, timeout_s=_RECONNECT_S)
    except ConfigError:
        return False
    return True

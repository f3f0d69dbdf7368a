"""Decides which units to stop, restart and start when the cluster's config of a machine changes.

- A unit that the config enables or starts must run. One that it masks, disables or stops must not.
- A running unit is restarted if its unit file or a drop-in changes. A unit of the config is also
  restarted if its unit file mentions the path of a file that changes.
- A unit that the config no longer mentions goes back to the state that it had before.

For example, the config has app.service, with `EnvironmentFile=/etc/app.env`. A revision that
changes only /etc/app.env restarts app.service. A revision without the unit stops it.

A `draft` is the machine's files as the new config wants them, and `draft.held` lists the paths that
the config sets. `live` is the files as they are now.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from services.config import writable_paths
from services.config.apply import quadlets, reloads
from services.config.apply.units import MISSPELLED, NETWORK
from services.config.desired import DesiredState
from services.config.group_config.draft import Draft
from services.config.group_config.file_copies import Tree
from services.config.group_config.store import State
from services.config.group_config.system import System, UnitState
from services.config.predict.unit_files import UnitFiles, is_valid_name, template_of
from services.fleet.client import fleet_conf
from services.lib.systemd import unit_file

_UNIT_FILE = re.compile(r"/(?:etc|run)/systemd/system/([^/]+?)(?:\.d/[^/]+)?")
_DEPENDENCY = re.compile(r"/(?:etc|run)/systemd/system/([^/]+)\.(?:wants|requires|upholds)/([^/]+)")
_QUADLET_DROP_IN = re.compile(r"\.d/[^/]+\.conf$")
_PATH = re.compile(r"/[\w@%+./-]+")
_STARTING = ("start", "restart", "reload-or-restart")
_ONLY_AT_BOOT = re.compile(
    r"(dbus|dbus-broker|user@.*|strake-.*)\.(service|socket)|(var|etc)\.mount"
)
"""Units that are never restarted: that would break a running machine, or repeat its boot."""
_PASSIVE = (".target", ".slice", ".device", ".scope")
"""Reloading systemd is enough to update these. A restart would hit every unit in them."""


@dataclass(slots=True)
class WantedUnits:
    """What a config says about units, by their real names."""

    running: list[str] = field(default_factory=list)
    stopped: list[str] = field(default_factory=list)
    commands: dict[str, str] = field(default_factory=dict)
    """The verb for each unit that has a command, in the config's order."""
    notes: list[str] = field(default_factory=list)


@dataclass(slots=True)
class Actions:
    """What to do with units.

    `stop` lists the units to stop before the files change. `commands` run afterwards, and each is a
    verb with units, as in ("restart", "a.service", "b.service").
    """

    stop: list[str] = field(default_factory=list)
    commands: list[tuple[str, ...]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    @property
    def started(self) -> list[str]:
        return [name for _, *names in self.commands for name in names]


def is_running(state: UnitState) -> bool:
    return state["ActiveState"] not in ("inactive", "failed")


def _is_concrete(name: str) -> bool:
    """Return whether a name is valid, and is not that of a template such as app@.service."""
    return is_valid_name(name) and "@." not in name


def wanted_units(desired: DesiredState, draft: Draft, system: System) -> WantedUnits:
    """Collect the units that are to run and not to run.

    An enabled unit is started now only if the unit in its `WantedBy=` is active or is being
    started. For example, a unit with `WantedBy=shutdown.target` is enabled, but must not start now.
    """
    files = UnitFiles(draft)
    should_run, enabled, commands = _declared(desired, files)
    wanted = [pair for pair in _dependencies(draft, enabled) if all(map(_is_concrete, pair))]
    states = system.units(wanted_by for wanted_by, _ in wanted)
    for wanted_by, name in wanted:
        # A machine that gets its config early has not reached its boot targets yet.
        is_boot_target = wanted_by in ("multi-user.target", "default.target")
        if is_boot_target or is_running(states[wanted_by]) or should_run.get(wanted_by):
            should_run.setdefault(files.real_name(name), True)
    return WantedUnits(
        running=[name for name, runs in should_run.items() if runs],
        stopped=[name for name, runs in should_run.items() if not runs],
        commands=commands,
        notes=[
            f"{name} is not started now: it starts with {wanted_by}"
            for wanted_by, name in wanted
            if name not in should_run
        ],
    )


def _declared(
    desired: DesiredState, files: UnitFiles
) -> tuple[dict[str, bool], set[str], dict[str, str]]:
    """Return what the config itself says: which units run, which are enabled, and the commands."""
    should_run: dict[str, bool] = {}
    enabled = set()
    commands: dict[str, str] = {}
    for unit in desired.units:
        name = files.real_name(MISSPELLED.get(unit.name, unit.name))
        # A cloud-config lists networkd's files, such as eth0.network, among its units.
        if unit.name.endswith(NETWORK) or not _is_concrete(name):
            continue
        if unit.enabled:
            enabled.add(name)
        # `enabled` is None if the config does not say. A disabled unit with `command: start` runs.
        is_only_disabled = unit.enabled is False and not unit.command
        if unit.masked or unit.command == "stop" or is_only_disabled:
            should_run[name] = False
            commands.pop(name, None)
        elif unit.command in _STARTING:
            should_run[name] = True
        if unit.command and not unit.masked:
            commands[name] = unit.command
    return should_run, enabled, commands


def _dependencies(draft: Draft, enabled: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield a pair such as ("multi-user.target", "app.service") for each unit that is enabled.

    The pairs come from the links in directories such as multi-user.target.wants, and from the
    [Install] sections of the config's Quadlet files.
    """
    for path in (p for top in ("etc", "run") for p in draft.glob(f"/{top}/systemd/system/*.*s/*")):
        if match := _DEPENDENCY.fullmatch(path):
            wanted_by = match[1]
            name = match[2]
            if path in draft.held or name in enabled:
                yield wanted_by, name
    for path in sorted(path for path in draft.held if path.startswith(quadlets.DIRECTORIES)):
        yield from _quadlet_dependencies(path, draft.text(path))


def _quadlet_dependencies(path: str, text: str) -> Iterator[tuple[str, str]]:
    for entry in unit_file.entries(text):
        if entry.section == "Install" and entry.key in ("WantedBy", "RequiredBy"):
            for wanted_by in entry.value.split():
                yield wanted_by, quadlets.unit_name(path, text)


def affected(
    changed: Collection[str], named: Iterable[str], draft: Draft, live: Tree, system: System
) -> list[str]:
    """Return the units whose unit files change, or mention one of the `changed` paths.

    Mentions are looked for only in the config's own units: those in `named`, and those for which
    the config has a file. Call this before the files change.
    """
    files = UnitFiles(draft)
    names = [name for path in changed for name in _defined_by(path, draft, live)]
    if str(fleet_conf.PATH) in changed:
        names.append("fleet.service")
    own = (name for path in draft.held for name in _defined_by(path, draft, live))
    names += [name for name in {*named, *own} if _mentions(name, changed, files, draft)]
    result: list[str] = []
    for name in sorted(filter(is_valid_name, set(names))):
        result += system.instances(name) if "@." in name else [files.real_name(name)]
    return [name for name in dict.fromkeys(result) if not name.endswith(_PASSIVE)]


def _mentions(unit: str, changed: Collection[str], files: UnitFiles, draft: Draft) -> bool:
    sources = (*files.sources(unit), files.quadlets.get(template_of(unit), ""))
    paths = (path for source in sources if source for path in _PATH.findall(draft.text(source)))
    return any(draft.resolve(path, follow=False) in changed for path in paths)


def _defined_by(path: str, draft: Draft, live: Tree) -> Iterator[str]:
    """Yield the units that a unit file, a drop-in or a Quadlet file defines."""
    if match := _UNIT_FILE.fullmatch(path):
        yield from filter(is_valid_name, [match[1]])
    elif path.startswith(quadlets.DIRECTORIES):
        path = _QUADLET_DROP_IN.sub("", path)
        texts = (draft.text(path), live.text(path))
        yield from filter(None, {quadlets.unit_name(path, text) for text in texts})


def actions(
    old: State,
    new: WantedUnits,
    changed: Sequence[str],
    gone: Collection[str],
    commanded: Collection[str],
    states: Mapping[str, UnitState],
) -> Actions:
    """Decide what to do with each unit. The first of these cases that fits the unit applies:

    1. It must not run, and is stopped.
    2. It runs and is `changed`, and is restarted. If it cannot be, a note says so.
    3. It has a command to run, other than `start`. A `reload` of a stopped unit becomes `start`.
    4. It should run, and is started if `_needs_start` says so.

    Args:
        old: the config that is in effect.
        new: what the new config says about units.
        changed: the result of `affected`.
        gone: the units in `changed` that will be masked or no longer exist.
        commanded: the units whose command is to run now. A machine's config is merged from the
            configs of its groups, and a command runs only when the config that has it is new to the
            machine. So `command: restart` is not repeated when another group's config changes.
        states: the present properties of each unit, from `systemctl show`.
    """
    result = Actions()
    # `released` has the units that the config no longer mentions. Each maps to whether the unit was
    # running before any config mentioned it, which is the state that it goes back to.
    mentioned = (*new.running, *new.stopped)
    released = {name: ran for name, ran in old.original_units.items() if name not in mentioned}
    unwanted = [*new.stopped, *gone, *(name for name, ran in released.items() if not ran)]
    result.stop = [n for n in dict.fromkeys(unwanted) if states[n]["ActiveState"] != "inactive"]
    verbs: dict[str, str] = {}
    for name in dict.fromkeys((*new.commands, *new.running, *changed, *released)):
        state = states[name]
        if name in unwanted:
            continue
        command = new.commands.get(name, "") if name in commanded else ""
        is_outdated = is_running(state) and name in changed
        is_unchanged = name in old.running and name not in changed
        should_run = name in new.running or released.get(name)
        if is_outdated and _can_restart(name, state):
            verbs[name] = "restart"
        elif is_outdated:
            result.notes.append(f"{name} cannot be restarted: it changes at the next boot")
        elif command not in ("", "start"):
            verbs[name] = "start" if command == "reload" and not is_running(state) else command
        elif should_run and _needs_start(state, is_unchanged=is_unchanged):
            verbs[name] = "start"
    result.commands = _commands(verbs, new.commands, states)
    return result


def _can_restart(name: str, state: UnitState) -> bool:
    return not _ONLY_AT_BOOT.fullmatch(name) and state.get("RefuseManualStop") != "yes"


def _needs_start(state: UnitState, *, is_unchanged: bool) -> bool:
    """Return whether to start a wanted unit. A finished oneshot runs again only after a change."""
    has_finished = state.get("Type") == "oneshot" and state["ActiveState"] == "inactive"
    return not is_running(state) and not (has_finished and is_unchanged)


def _commands(
    verbs: Mapping[str, str], ordered: Collection[str], states: Mapping[str, UnitState]
) -> list[tuple[str, ...]]:
    """Turn the verb of each unit into a list of commands.

    `ordered` are the units that have a `command:` in the config. Each gets a command of its own, in
    the config's order. All other units share one `restart` and one `start`, which come last.
    """
    commands = [(verbs[name], *_with_service(name, states)) for name in ordered if name in verbs]
    for verb in ("restart", "start"):
        if names := [name for name in verbs if verbs[name] == verb and name not in ordered]:
            together = (unit for name in names for unit in _with_service(name, states))
            commands.append((verb, *dict.fromkeys(together)))
    return commands


def _with_service(name: str, states: Mapping[str, UnitState]) -> list[str]:
    """Add the running service of a socket: systemd refuses to restart the socket alone."""
    triggered = states[name].get("Triggers", "").split() if name.endswith(".socket") else []
    return [name, *(unit for unit in triggered if unit in states and is_running(states[unit]))]


def reload_commands(paths: Iterable[str]) -> list[tuple[str, ...]]:
    """Return the commands that make the system read changed files again.

    Some directories are symlinks into /var, as /usr/local is to /var/local. A rule for reloading
    may name the symlink, so a change of /var/local/FILE also counts as one of /usr/local/FILE.
    """
    names = list(paths)
    for link, target in writable_paths.LINKS.items():
        names += [link + p.removeprefix(target) for p in names if writable_paths.within(p, target)]
    return [step.argv for step in reloads.steps(names)]

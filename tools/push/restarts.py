"""Decide which units use the changed files. No I/O.

A unit uses its own file and its drop-ins. A service also uses:

- The files that its unit file names. If one is in a directory of a single program, such as
  /usr/lib/acme/agent, the service uses all files in /usr/lib/acme.
- The settings in /etc that are named after the service, such as /etc/nginx for nginx.service.
- The files that its scripts name, and the Python modules that it imports.

The last rule does not apply to a service in the state `exited`, which has done its work and ended.
So a changed Python library restarts the daemons that import it, but does not repeat the one-shot
services of the boot.

A Quadlet file, such as web.container, is one from which Podman generates a unit: web.service.
"""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase

from services.lib.systemd import systemctl, unit_path
from tools.image.payload_step import PAYLOAD
from tools.push.facts import Unit
from tools.push.imports import ImportGraph

_UNIT_FILE = re.compile(
    r"(?:usr/lib|etc)/systemd/system/(?P<unit>[^/]+?)(?P<drop_in>\.d/[^/]+\.conf)?"
)
_ENABLING = re.compile(
    r"etc/systemd/system/(?P<wanted_by>[^/]+)\.(?:wants|requires|upholds)/(?P<unit>[^/]+)"
)
_QUADLET = re.compile(
    r"(?:usr/share|etc)/containers/systemd/(?P<stem>[^/]+)\.(container|kube)(?P<drop_in>\.d/.+)?"
)
_RELOADS = re.compile(r"(usr/lib|etc)/systemd/system.*|.*/containers/systemd/.*")
"""The paths whose change needs a daemon-reload."""
_OWN_DIRECTORY = re.compile(
    r"(?:etc|usr/(?:lib|libexec|share))/(?!(?:strake|systemd|containers|udev|[^/]*\.d)/)([^/]+)/"
)
"""The directory of a single program, such as usr/lib/acme/. Shared directories are excluded."""
_SETTINGS = re.compile(r"etc/(?P<program>[^/.]+)[/.].+")
"""A program's settings, such as etc/nginx/nginx.conf, etc/rsyslog.conf or etc/dnsmasq.d/a."""
_READERS = {
    "*/systemd/journald.conf*": "systemd-journald.service",
    "*/systemd/logind.conf*": "systemd-logind.service",
    "*/systemd/network*": "systemd-networkd.service",
    "*/systemd/resolved.conf*": "systemd-resolved.service",
    "*/systemd/timesyncd.conf*": "systemd-timesyncd.service",
    "*/modules-load.d/*": "systemd-modules-load.service",
    "*/sysctl.d/*": "systemd-sysctl.service",
    "etc/sysctl.conf": "systemd-sysctl.service",
}
"""Patterns of systemd's own settings, each with the service that reads them."""
_NEVER = re.compile(r".*\.target|dbus\..*|(user|user-runtime-dir|sshd?|(serial-)?getty)@.*")
"""A restart of these would stop other units or end sessions."""
# What is searched in the text of unit files and scripts: paths in /usr and /etc, the programs that
# `Exec…=` lines name without a directory, and Python modules such as services.health.
_PATH = re.compile(r"(?<![\w.])/((?:usr|etc)/[\w@.+/-]+)")
_PROGRAM = re.compile(r"^Exec\w+=[-@:+!]*([\w.+-]+)", re.MULTILINE)
_MODULE = re.compile(r"\bservices(?:\.\w+)+")
_COMMENT = re.compile(r"^\s*[#;].*", re.MULTILINE)


@dataclass(slots=True)
class Actions:
    """What to do on the machine.

    Attributes:
        stop: the units that are deleted or no longer enabled.
        commands: what makes systemd and udev read the files.
        start: the units that are newly enabled, by the link that enables each.
    """

    stop: list[str] = field(default_factory=list)
    commands: list[tuple[str, ...]] = field(default_factory=list)
    restart: list[str] = field(default_factory=list)
    start: dict[str, str] = field(default_factory=dict)


def decide(
    changed: Collection[str],
    tree: Collection[str],
    running: Sequence[Unit],
    script: Callable[[str], str],
    graph: ImportGraph,
) -> Actions:
    """Return the actions for changed paths of the image.

    Args:
        tree: the paths that the image has after the push. A changed path that it lacks is deleted.
        running: the machine's units that are not inactive, which includes failed ones.
        script: returns the text of a script in the image, or "".
    """
    running_names = {unit.name for unit in running}
    start, gone = _started_and_gone(changed, tree, running_names)
    actions = Actions(commands=list(_commands(changed, tree)), start=start)
    for unit in (unit for unit in running if not _NEVER.fullmatch(unit.name)):
        if gone.intersection(unit_path.names(unit.name)):
            actions.stop.append(unit.name)
        elif _uses(unit, changed, script, graph):
            actions.restart.append(unit.name)
    # systemd refuses to start a socket whose service is running, so a running service is restarted
    # together with its socket.
    sockets = (name.removesuffix(".socket") for name in actions.restart if name.endswith(".socket"))
    socket_services = {f"{name}.service" for name in sockets} & running_names
    actions.restart = sorted({*actions.restart, *socket_services})
    return actions


def still_failed(
    pushed: Collection[str],
    running: Sequence[Unit],
    script: Callable[[str], str],
    graph: ImportGraph,
) -> list[str]:
    """Return the failed units that use the files of earlier pushes, to try them again."""
    return [
        unit.name
        for unit in running
        if unit.state in ("failed", "auto-restart")
        and not _NEVER.fullmatch(unit.name)
        and _uses(unit, pushed, script, graph)
    ]


def _started_and_gone(
    changed: Collection[str], tree: Collection[str], running_names: set[str]
) -> tuple[dict[str, str], set[str]]:
    """Return the units to start, by their links, and those that are deleted or disabled."""
    enabled = {link["unit"] for path in tree if (link := _ENABLING.fullmatch(path))}
    start: dict[str, str] = {}
    gone: set[str] = set()
    for path in changed:
        if link := _ENABLING.fullmatch(path):
            name = link["unit"]
            # A new link starts its unit if the unit that wants it is running. A unit is stopped
            # when the last link that enables it is deleted.
            if path in tree and link["wanted_by"] in running_names and name not in running_names:
                start[f"/{path}"] = name
            elif name not in enabled:
                gone.add(name)
        elif (name := _defined_by(path)) and path not in tree:
            gone.add(name)
        elif name and _QUADLET.fullmatch(path) and name not in running_names:
            # The Quadlet generator makes this link, if the file's [Install] section asks for it.
            # The machine starts a unit only if its link exists.
            start[f"/run/systemd/generator/multi-user.target.wants/{name}"] = name
    # If a deleted unit file in /etc overrode one in /usr, the unit still exists.
    deleted = (path for path in changed if path not in tree)
    gone -= {name for path in deleted if (name := _unhidden(path, tree))}
    return start, gone


def _commands(changed: Collection[str], tree: Collection[str]) -> Iterator[tuple[str, ...]]:
    if rules := [f"/{path}" for path in sorted(changed) if "/tmpfiles.d/" in path and path in tree]:
        yield ("systemd-tmpfiles", "--create", *rules)
    if any("/udev/rules.d/" in path for path in changed):
        yield ("udevadm", "control", "--reload")
    if any(map(_RELOADS.fullmatch, changed)):
        yield systemctl.command("daemon-reload")


def _defined_by(path: str) -> str:
    """Return the unit that a unit file or a Quadlet file defines, or ""."""
    if (found := _UNIT_FILE.fullmatch(path)) and not found["drop_in"]:
        return found["unit"]
    if (found := _QUADLET.fullmatch(path)) and not found["drop_in"]:
        return f"{found['stem']}.service"
    return ""


def _unhidden(path: str, tree: Collection[str]) -> str:
    """Return the unit whose file in /usr was hidden by `path` in /etc, or ""."""
    name = path.removeprefix("etc/systemd/system/")
    return name if f"usr/lib/systemd/system/{name}" in tree else ""


def _uses(
    unit: Unit, changed: Collection[str], script: Callable[[str], str], graph: ImportGraph
) -> bool:
    """Return whether a unit uses one of the changed paths, by the rules at the top of this file."""
    text = _COMMENT.sub("", unit.text)
    named = {*_PATH.findall(text)}
    named |= {
        f"usr/{folder}/{name}" for name in _PROGRAM.findall(text) for folder in ("bin", "sbin")
    }
    if unit.state != "exited":
        named, text = _with_scripts(named, text, script)
        if any(path.startswith(PAYLOAD) for path in changed):
            # `python -m` runs a package's `__main__`. The closure has the named module itself too.
            modules = (f"{name}.__main__" for name in _MODULE.findall(text))
            named |= {f"{PAYLOAD}/{path}" for path in graph.closure(modules)}
    return any(_is_used(path, unit.name, named) for path in changed)


def _with_scripts(named: set[str], text: str, script: Callable[[str], str]) -> tuple[set[str], str]:
    """Add the text of the named scripts, and all that they name in turn."""
    all_named = set(named)
    pending = list(named)
    while pending:
        script_text = _COMMENT.sub("", script(pending.pop()))
        new = {*_PATH.findall(script_text)} - all_named
        all_named |= new
        pending += new
        text += f"\n{script_text}"
    return all_named, text


def _is_used(path: str, unit: str, named: set[str]) -> bool:
    """Return whether a unit uses a path. `named` are the paths that it names or imports."""
    if found := _UNIT_FILE.fullmatch(path):
        if found["drop_in"]:
            # With "" as the only directory, the results are bare, as in "/acme-web.service.d" and
            # "/acme-.service.d" for acme-web.service.
            return f"/{found['unit']}.d" in unit_path.drop_in_directories(unit, directories=("",))
        return found["unit"] in unit_path.names(unit)
    if found := _QUADLET.fullmatch(path):
        return unit == f"{found['stem']}.service"
    read_patterns = (pattern for pattern, reader in _READERS.items() if reader == unit)
    if path in named or any(fnmatchcase(path, pattern) for pattern in read_patterns):
        return True
    if path.startswith(f"{PAYLOAD}/") and not path.endswith(".py"):
        # A data file is used if the unit imports the package in its directory, or the one above.
        return any(f"{path.rsplit('/', depth)[0]}/__init__.py" in named for depth in (1, 2))
    directory = _OWN_DIRECTORY.match(path)
    if directory and any(f"{other}/".startswith(directory.group()) for other in named):
        return True
    return _is_named_after(path, unit)


def _is_named_after(path: str, unit: str) -> bool:
    found = _SETTINGS.fullmatch(path)
    if not found:
        return False
    # /etc/acme belongs to acme.service, acmed.service, acme-server.service and acme@x.service.
    return bool(re.fullmatch(rf"{re.escape(found['program'])}(d|-server|@.*)?\.service", unit))

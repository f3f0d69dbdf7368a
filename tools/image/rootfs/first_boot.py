"""Files that each machine makes for itself, such as keys, and the units that make them.

A package's script may create a key at build time, which all machines would then share. A *rule*,
such as a `[[first_boot]]` table of brand.toml, names those files and the command that makes them.
The build leaves the files out of the image, and adds a service that runs the command.
"""

from __future__ import annotations

from collections.abc import Iterator
from fnmatch import fnmatchcase

from tools.image.tree.nodes import Node, file, symlink
from tools.package_settings import FirstBoot

ORIGIN = "first-boot"
_UNITS = "usr/lib/systemd/system"


def covers(rule: FirstBoot, path: str) -> bool:
    """Return whether a path of a tree is one of the rule's files, or is inside one."""
    return any(
        fnmatchcase(f"/{path}", pattern) or fnmatchcase(f"/{path}", f"{pattern}/*")
        for pattern in rule.files
    )


def leave_out(tree: dict[str, Node], rule: FirstBoot) -> None:
    """Remove the rule's files from a tree."""
    for path in [path for path in tree if covers(rule, path)]:
        del tree[path]


def units(rule: FirstBoot, *, at_every_boot: bool = False) -> Iterator[Node]:
    """Yield the service that runs the rule's command, and the links that pull it in.

    The service runs at each boot at which one of the files is missing, or with `at_every_boot`, at
    every boot. It runs before the units in `rule.before`, which require it. If there are none, it
    runs before basic.target, and so before all ordinary services.

    A rule without a command needs no service, because the software makes the files by itself.
    """
    if not rule.command:
        return
    name = f"first-boot-{rule.name}.service"
    lines = ["[Unit]", f"Description=Create this machine's own files for {rule.name}"]
    if not rule.before:
        lines += ["DefaultDependencies=no", "After=sysinit.target"]
    followers = rule.before or ("basic.target",)
    lines.append(f"Before={' '.join(followers)}")
    if not at_every_boot:
        # `!` negates a condition. With `|`, one condition that holds is enough to start the unit.
        lines += [f"ConditionPathExistsGlob=|!{pattern}" for pattern in rule.files]
    lines += ["", "[Service]", "Type=oneshot", "RemainAfterExit=yes"]
    lines.append(f"ExecStart=/bin/sh -ec {_quoted(rule.command)}")
    yield file(f"{_UNITS}/{name}", "".join(f"{line}\n" for line in lines).encode(), ORIGIN)
    kind = "requires" if rule.before else "wants"
    for unit in followers:
        yield symlink(f"{_UNITS}/{unit}.{kind}/{name}", f"../{name}", ORIGIN)


def _quoted(command: str) -> str:
    """Return one argument of ExecStart= that reaches the shell unchanged (systemd.service(5))."""
    escapes = str.maketrans({"\\": "\\\\", '"': '\\"', "$": "$$", "%": "%%"})
    return f'"{command.translate(escapes)}"'

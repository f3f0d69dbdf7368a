"""Finds Quadlet files that have no unit. podman's generator reports them only in the journal."""

from __future__ import annotations

import os
import pwd
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from services.health import enabled_units
from services.lib.machine.problems import Problem

_SUFFIXES = (".container", ".kube", ".pod", ".network", ".volume", ".image", ".build")
_GENERATOR = "/usr/libexec/podman/quadlet"


def of_system(root: Path) -> Iterator[Problem]:
    """Yield a problem for each of the system's Quadlet files that has no unit."""
    directories = [f"{root}/{top}/containers/systemd" for top in ("etc", "run")]
    for name in _unused(directories, root / "run/systemd/generator"):
        hint = f"run `sudo systemctl daemon-reload`, and see why: sudo {_GENERATOR} -dryrun"
        message = f"no unit was generated from the Quadlet file {name}"
        yield Problem(enabled_units.KIND, message, hint, "critical", name)


def of_user(root: Path, user: pwd.struct_passwd) -> Iterator[Problem]:
    """Yield a problem for each Quadlet file of a user that has no unit.

    The user's systemd must be running, and the caller must be root.
    """
    directories = (
        f"{root}{user.pw_dir}/.config/containers/systemd",
        f"{root}/etc/containers/systemd/users/{user.pw_uid}",
    )
    for name in _unused(directories, root / f"run/user/{user.pw_uid}/systemd/generator"):
        hint = (
            f"log in as {user.pw_name}, run `systemctl --user daemon-reload`, "
            f"and see why: {_GENERATOR} -user -dryrun"
        )
        message = f"no unit was generated from the Quadlet file {name} of the user {user.pw_name}"
        yield Problem(enabled_units.KIND, message, hint, "critical", f"{user.pw_name}/{name}")


def _unused(directories: Iterable[str], generated: Path) -> list[str]:
    """Return the Quadlet files in `directories` that no unit in `generated` was made from.

    A generated unit names its source in a line such as
    `SourcePath=/etc/containers/systemd/web.container`. Only the file names are compared.
    """
    names = {name for directory in directories for name in _files(directory)}
    if not names:
        return []
    for unit in generated.glob("*.service"):
        with suppress(OSError):
            if unit.is_file() and not unit.is_symlink():
                text = unit.read_text(errors="replace")
                names.difference_update(re.findall(r"(?m)^SourcePath=.*/(.*)", text))
    return sorted(names)


def _files(top: str) -> Iterator[str]:
    """Yield the names of the Quadlet files below `top`.

    `top`/users is left out, because /etc/containers/systemd/users has the files of users. The
    system's generator makes no units from those.
    """
    for directory, subdirectories, names in os.walk(top):
        if directory == top and "users" in subdirectories:
            subdirectories.remove("users")
        for name in names:
            if name.endswith(_SUFFIXES) and os.path.isfile(f"{directory}/{name}"):
                yield name

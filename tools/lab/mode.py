"""Find out how this host and user can run labs."""

import os
from dataclasses import dataclass
from enum import StrEnum
from functools import cache

from tools.lab.container import check_allowed
from tools.lab.errors import LabError, NotAllowed

VARIABLE = "STRAKE_LAB"


class Mode(StrEnum):
    """How the systems of a lab run. These are the values of `STRAKE_LAB`."""

    NAMESPACES = "namespaces"
    USER_NAMESPACES = "user-namespaces"
    """Like `NAMESPACES`, which needs root, but for an ordinary user.

    A system then cannot start systemd-nspawn, and may lack the IDs to isolate a container.
    """
    MACHINES = "machines"


@dataclass(frozen=True, slots=True)
class Choice:
    """A mode. For virtual machines, `reason` says why, and `hint` what would allow namespaces."""

    mode: Mode
    reason: str = ""
    hint: str = ""


@cache
def choose() -> Choice:
    """Return the mode that `STRAKE_LAB` names, or else the fastest one that works.

    Raises:
        LabError: the variable has an unknown value.
    """
    if named := os.environ.get(VARIABLE):
        if named not in tuple(Mode):
            raise LabError(f"{VARIABLE} is {named!r}", f"unset it, or use {', '.join(Mode)}")
        return Choice(Mode(named), f"{VARIABLE} is {named}", f"unset {VARIABLE}")
    try:
        check_allowed()
    except NotAllowed as error:
        return Choice(Mode.MACHINES, error.message, error.hint)
    return Choice(Mode.USER_NAMESPACES if os.geteuid() else Mode.NAMESPACES)

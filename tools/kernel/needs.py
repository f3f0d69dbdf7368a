"""Check the config fragments against the kernel requirements of other programs.

Each TOML file records the requirements that one program publishes:

    about = "the program and its version"
    need = ["CGROUPS", ...]          symbols that the fragments must set to y
    avoid = ["RT_GROUP_SCHED", ...]  symbols that must not be enabled
    [except]                         entries of either list that are deliberately not met
    SECURITY_APPARMOR = "the reason"
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from services.lib.text import toml
from tools.kernel.errors import FragmentError


@dataclass(frozen=True, slots=True)
class KernelRequirements:
    """The kernel requirements of one program. The module docstring describes the fields."""

    name: str
    about: str
    need: tuple[str, ...]
    avoid: tuple[str, ...]
    exceptions: Mapping[str, str]


def parse(text: str, name: str) -> KernelRequirements:
    """Parse a requirements file.

    Raises:
        FragmentError: the file is malformed, or an exception is in neither list or has no reason.
    """
    with toml.parse(text, name, FragmentError) as top:
        needs = KernelRequirements(
            name,
            top.string("about"),
            top.strings("need"),
            top.strings("avoid", default=()),
            top.table("except", required=False).mapping(),
        )
    for symbol, reason in needs.exceptions.items():
        if symbol not in needs.need + needs.avoid:
            raise FragmentError(f"{name}: exception {symbol} is in no list")
        if not reason.strip():
            raise FragmentError(f"{name}: exception {symbol} has no reason")
    return needs


def problems(needs: KernelRequirements, values: Mapping[str, str]) -> Iterator[str]:
    """Yield a message for each unmet requirement and each exception that is no longer needed."""
    for symbols, required in ((needs.need, True), (needs.avoid, False)):
        for symbol in symbols:
            is_enabled = values.get(symbol, "n") == "y"
            satisfied = is_enabled if required else not is_enabled
            if satisfied and symbol in needs.exceptions:
                yield f"{needs.name}: CONFIG_{symbol} meets the requirement; drop its exception"
            if not satisfied and symbol not in needs.exceptions:
                verb = "needs" if required else "conflicts with"
                yield f"{needs.name}: {needs.about} {verb} CONFIG_{symbol}"

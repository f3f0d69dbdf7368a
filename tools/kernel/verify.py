"""Compare a .config with the requested settings."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from tools.kernel.config import value_of
from tools.kernel.fragment import Setting


@dataclass(frozen=True, slots=True)
class Mismatch:
    """A setting that did not take effect.

    `actual` is the symbol's value in the .config, or "nothing" if the symbol does not exist.
    """

    setting: Setting
    actual: str


def find_mismatches(settings: Iterable[Setting], config: Mapping[str, str]) -> tuple[Mismatch, ...]:
    """Return the settings whose value differs in `config`, in the given order."""
    return tuple(
        Mismatch(setting, value_of(config, setting.symbol))
        for setting in settings
        if not _same(setting.value, value_of(config, setting.symbol))
    )


def find_unknown_symbols(
    settings: Iterable[Setting], known: Collection[str]
) -> tuple[Mismatch, ...]:
    """Return the `=n` settings of unknown symbols, which seem satisfied but have no effect."""
    return tuple(
        Mismatch(setting, "nothing")
        for setting in settings
        if setting.value == "n" and setting.symbol not in known
    )


def _same(requested: str, actual: str) -> bool:
    if requested.startswith("0x") and actual.startswith("0x"):
        return int(requested, 16) == int(actual, 16)
    return requested == actual

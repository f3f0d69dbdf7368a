"""Merge config fragments into one set of requested settings.

A layer is a directory of fragments, and can set each symbol once. A later layer, such as a brand's,
can change a symbol with `override`. An override must replace an earlier setting with a different
value.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from tools.kernel.errors import FragmentError
from tools.kernel.fragment import Fragment, Setting


def merge(layers: Sequence[Iterable[Fragment]]) -> Mapping[str, Setting]:
    """Return the merged settings, sorted by symbol.

    Raises:
        FragmentError: a symbol is set twice, or an override has no effect.
    """
    requested: dict[str, Setting] = {}
    for layer in layers:
        earlier = dict(requested)
        current: dict[str, Setting] = {}
        for setting in (setting for fragment in layer for setting in fragment.settings):
            _check(setting, earlier.get(setting.symbol), current.get(setting.symbol))
            current[setting.symbol] = setting
        requested |= current
    return dict(sorted(requested.items()))


def render(requested: Mapping[str, Setting]) -> str:
    """Format the settings as a file for KCONFIG_ALLCONFIG."""
    return "".join(f"CONFIG_{setting.symbol}={setting.value}\n" for setting in requested.values())


def _check(setting: Setting, earlier: Setting | None, current: Setting | None) -> None:
    """Check a setting against those of its symbol in `earlier` layers and the `current` one."""
    name = f"CONFIG_{setting.symbol}"
    # A setting in the same layer always clashes. An earlier layer's does so without `override`.
    duplicate = current
    if not duplicate and not setting.override:
        duplicate = earlier
    if duplicate and duplicate.value == setting.value:
        raise FragmentError(
            f"{name} is set twice: {duplicate.location} and {setting.location}",
            "keep one of the two lines",
        )
    if duplicate:
        raise FragmentError(
            f"{name} is {duplicate.value} at {duplicate.location}"
            f" and {setting.value} at {setting.location}",
            "keep one of the two lines, or use override in a later directory",
        )
    if setting.override and not earlier:
        raise FragmentError(
            f"{setting.location}: override of {name} replaces nothing",
            "remove the word override",
        )
    if setting.override and earlier and earlier.value == setting.value:
        raise FragmentError(
            f"{setting.location}: override of {name} changes nothing;"
            f" {earlier.location} sets the same value",
            "remove the line",
        )

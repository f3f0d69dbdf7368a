"""The TOML fragments that configure Zincati, the update agent of Fedora CoreOS.

As in Zincati, fragments are read in the order of their names. A later value overrides an earlier
one, except that the windows of all fragments add up.
"""

from __future__ import annotations

import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from services.lib.errors import StrakeError
from services.lib.text import toml
from services.update.settings.errors import RebootRestriction, SettingsError
from services.update.settings.host import SettingsHost, is_set_aside

_DIRECTORIES = tuple(f"{top}/zincati/config.d" for top in ("/usr/lib", "/run", "/etc"))
"""In order of increasing precedence, for fragments of the same name."""
_STRATEGY = toml.StringFormat(
    "immediate|periodic|fleet_lock|", '"immediate", "periodic" or "fleet_lock"'
)
_FEDORA_SERVER = "https://updates.coreos.fedoraproject.org"
_PARAMETERS = (("periodic", "window", "a window"), ("fleet_lock", "fleet_lock", "a base_url"))
"""For each strategy that needs a parameter: its key in `Zincati.files`, and its description."""


@dataclass(slots=True)
class Zincati:
    """The merged fragments.

    Attributes:
        values: the scalar values by the last part of their key, such as `strategy` for
            `updates.strategy`. Two keys end in `base_url`, so those values are under the names of
            their tables, `cincinnati` and `fleet_lock`.
        files: the fragment that each of the values comes from. Under `window`, it has the last
            fragment with a window.
        windows: a start such as `Sat 23:30` and a length such as `60m` for each weekly window.
    """

    values: dict[str, Any] = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)
    windows: list[tuple[str, str]] = field(default_factory=list)
    restrictions: list[RebootRestriction] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)

    @property
    def strategy(self) -> str:
        """The strategy, or "" if no fragment sets one."""
        return str(self.values.get("strategy", ""))


def read(host: SettingsHost) -> Zincati:
    """Read all fragments. One that is not understood turns automatic updates off."""
    merged = Zincati()
    try:
        for path in _fragments(host):
            text = host.read(path) or ""
            values, windows = _parse(text, path)
            merged.values |= values
            merged.files |= dict.fromkeys(values, path)
            if windows:
                merged.files["window"] = path
            merged.windows += windows
    except StrakeError as error:
        merged.restrictions.append(RebootRestriction.of(error, stops_updates=True))
    else:
        merged.restrictions += _restrictions(merged)
        merged.notes += _notes(merged)
    return merged


def _fragments(host: SettingsHost) -> list[str]:
    """Return the paths of the fragments, in the order in which they are read.

    Raises SettingsError for a file that Zincati would overlook, because it is directly in
    /etc/zincati or does not end in .toml. The owner may believe that the file limits updates. A
    backup file or a README (`is_set_aside`) is no error.
    """
    paths = {name: f"{top}/{name}" for top in _DIRECTORIES for name in host.names(top)}
    beside = (f"/etc/zincati/{name}" for name in host.names("/etc/zincati") if name != "config.d")
    misnamed = (path for path in paths.values() if not path.endswith(".toml"))
    for path in (*beside, *misnamed):
        if not is_set_aside(path.rpartition("/")[2]):
            raise SettingsError(f"{path} is not read", f"name it {_DIRECTORIES[-1]}/NAME.toml")
    return [paths[name] for name in sorted(paths) if name.endswith(".toml")]


def _parse(text: str, path: str) -> tuple[dict[str, Any], list[tuple[str, str]]]:
    """Return the values and the windows of one fragment. Raises SettingsError."""
    with toml.parse(text, path, SettingsError) as top:
        identity, updates = (top.table(name, required=False) for name in ("identity", "updates"))
        periodic = updates.table("periodic", required=False)
        timing = top.table("agent", required=False).table("timing", required=False)
        # "" stands for a key that the fragment does not set. Those keys are dropped at the end.
        values: dict[str, Any] = {}
        for name, parent in (("cincinnati", top), ("fleet_lock", updates)):
            values[name] = parent.table(name, required=False).string("base_url", toml.ANY, "")
        for key in ("enabled", "allow_downgrade"):
            # `ignore` marks a key as known, for the parser's check for unknown keys.
            updates.ignore(key)
            values[key] = updates.boolean(key) if key in updates else ""
        values["strategy"] = updates.string("strategy", _STRATEGY, "")
        values["time_zone"] = periodic.string("time_zone", default="")
        values["group"] = identity.string("group", toml.ANY, "")
        values["node_uuid"] = identity.string("node_uuid", toml.ANY, "")
        values["rollout_wariness"] = _wariness(identity, tomllib.loads(text))
        interval = timing.integer("steady_interval_secs", minimum=1, default=0)
        values["steady_interval_secs"] = interval or ""
        windows = [
            (f"{day} {window.string('start_time')}", f"{window.integer('length_minutes', 1)}m")
            for window in periodic.table_array("window")
            for day in window.strings("days")
        ]
    return {key: value for key, value in values.items() if value != ""}, windows


def _wariness(identity: toml.Table, document: Mapping[str, Any]) -> float | str:
    """Return `rollout_wariness`, a number from 0 to 1, or "" if the fragment does not set it.

    `document` is the whole fragment as plain TOML, from which the number is read.
    """
    key = "rollout_wariness"
    identity.ignore(key)
    if key not in identity:
        return ""
    value = document["identity"][key]
    if type(value) not in (int, float) or not 0 <= value <= 1:
        identity.fail(f"{key} must be a number from 0.0 to 1.0")
    return float(value)


def _restrictions(merged: Zincati) -> Iterator[RebootRestriction]:
    """Yield a restriction for each setting that turns updates off, or that cannot be obeyed."""
    values = merged.values
    files = merged.files
    if values.get("enabled") is False:
        yield RebootRestriction(f"{files['enabled']} sets enabled = false", stops_updates=True)
    if values.get("cincinnati", _FEDORA_SERVER).rstrip("/") != _FEDORA_SERVER:
        cause = f"{files['cincinnati']} names a Cincinnati server, which is not supported"
        yield RebootRestriction(
            cause, "remove base_url, and set SERVER in update.conf", stops_updates=True
        )
    for strategy, key, what in _PARAMETERS:
        if merged.strategy == strategy and key not in files:
            yield RebootRestriction(
                f'{files["strategy"]} sets strategy = "{strategy}" without {what}'
            )
        elif key in files and not merged.strategy:
            cause = f"{files[key]} has {what}, but no fragment sets a strategy"
            yield RebootRestriction(cause, f'add strategy = "{strategy}" under [updates]')


def _notes(merged: Zincati) -> Iterator[str]:
    for strategy, key, what in _PARAMETERS:
        if key in merged.files and merged.strategy not in ("", strategy):
            yield (
                f"{merged.files[key]} has {what}, which is not used because"
                f' {merged.files["strategy"]} sets strategy = "{merged.strategy}"'
            )
    if merged.values.get("allow_downgrade"):
        yield (
            f"{merged.files['allow_downgrade']}: allow_downgrade has no effect;"
            " to downgrade, run: sudo strakectl update --to VERSION"
        )

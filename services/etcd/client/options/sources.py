"""Parser for the command line, `ETCD_*` environment variables and the YAML config file."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

from services.etcd.client.errors import OptionError
from services.etcd.client.options.feature_gates import SWITCHES
from services.etcd.client.options.table import BY_NAME, OPTIONS, SupportLevel, defaults
from services.lib.cli import flags

ADVERTISE_REQUIRED = (
    "--advertise-client-urls is required when --listen-client-urls is set explicitly"
)

_DIALECT = flags.Dialect(arguments=False, extra_dashes=True)
_SPECIAL = (
    flags.Flag("help", short="h", alone="true"),
    flags.Flag("version", alone="true"),
    flags.Flag("config-file"),
)
_SECTIONS = {
    "client-transport-security": "",
    "peer-transport-security": "peer-",
    "socket-options": "socket-",
}
"""The sections of a config file, each with the prefix that turns its keys into flag names."""
_FILE_NAMES = {
    "allowed-hostname": "client-cert-allowed-hostname",
    "discovery-username": "discovery-user",
    "experimental-snapshot-catch-up-entries": "experimental-snapshot-catchup-entries",
    "peer-allowed-cn": "peer-cert-allowed-cn",
    "peer-allowed-hostname": "peer-cert-allowed-hostname",
}
"""Maps config file keys to flag names, where the two differ."""


class Setting(NamedTuple):
    """The text of a setting, and the flag, variable or file that it comes from."""

    text: str
    origin: str


Settings = dict[str, Setting]
"""Settings by the name of their flag."""


@dataclass(frozen=True, slots=True)
class ParsedFlags:
    """The parsed settings. `values` has all options by field name; `given` those set explicitly."""

    values: Mapping[str, Any]
    given: frozenset[str]
    wants_help: bool = False
    wants_version: bool = False
    unknown: tuple[str, ...] = ()
    """Unknown keys in the config file: typos, or settings of other etcd versions."""

    @property
    def falls_back_to_proxy(self) -> bool:
        """Whether a full cluster leads to proxy mode. With v3 discovery, it is not the default."""
        values = self.values
        applies = values["discovery"] or (
            values["discovery_token"] and "discovery_fallback" in self.given
        )
        return bool(applies) and values["discovery_fallback"] == "proxy"

    @property
    def lacks_advertised_urls(self) -> bool:
        """Whether a member has been told where to listen for clients, but not what to advertise."""
        missing = "listen_client_urls" in self.given and "advertise_client_urls" not in self.given
        return missing and self.values["proxy"] == "off" and not self.falls_back_to_proxy

    def ignored_settings(self) -> tuple[str, ...]:
        """Return the names of unknown settings, and of ignored settings with a changed value."""
        given = {option.name: option for option in OPTIONS if option.field in self.given}
        given |= {gate: BY_NAME[SWITCHES[gate]] for gate in self.values["feature_gates"]}
        changed = (
            name
            for name, option in given.items()
            if option.support is SupportLevel.IGNORED
            and self.values[option.field] != option.read(option.default)
        )
        return (*changed, *self.unknown)


def parse(argv: Sequence[str], environ: Mapping[str, str]) -> ParsedFlags:
    """Parse the settings from all sources.

    Flags take precedence over environment variables, and an empty variable counts as unset. If a
    config file is given, flags and variables are ignored.

    Raises OptionError.
    """
    return convert(read(argv, environ))


def read(
    argv: Sequence[str],
    environ: Mapping[str, str],
    more: Iterable[flags.Flag] = (),
    dialect: flags.Dialect = _DIALECT,
) -> Settings:
    """Return the flags and variables that are set, of the table and `more`. Raises OptionError."""
    declared = (*(option.flag for option in OPTIONS), *_SPECIAL, *more)
    try:
        parsed = flags.parse(argv, declared, dialect, environ)
    except flags.FlagError as error:
        raise OptionError(error.message, error.hint or "run with --help to see the flags") from None
    given = {name: Setting(parsed.values[name], origin) for name, origin in parsed.origins.items()}
    # An empty --config-file counts as unset, so that the variable applies.
    given.pop("config-file", None)
    if file := parsed.values["config-file"] or environ.get("ETCD_CONFIG_FILE"):
        given["config-file"] = Setting(file, "--config-file")
    return given


def convert(given: Settings) -> ParsedFlags:
    """Parse the result of `read`, or the config file that it names. Raises OptionError."""
    if "help" in given or "version" in given:
        return ParsedFlags(
            {}, frozenset(), wants_help="help" in given, wants_version="version" in given
        )
    if "config-file" in given:
        in_file, unknown = read_file(Path(given["config-file"].text))
        return replace(_collect(in_file), unknown=unknown)
    parsed = _collect(given)
    if parsed.lacks_advertised_urls:
        raise OptionError(ADVERTISE_REQUIRED)
    return parsed


def _collect(given: Settings) -> ParsedFlags:
    values = {BY_NAME[name].field: BY_NAME[name].value(*setting) for name, setting in given.items()}
    fields = frozenset(values)
    # Copy each value to its option's older name. If both are set, they must agree.
    for name, value, origin in list(_by_newer_names(given, values)):
        if values.setdefault(BY_NAME[name].field, value) != value:
            raise OptionError(f"{origin} contradicts {given[name].origin}", "remove one of them")
    return ParsedFlags(defaults() | values, fields)


def _by_newer_names(given: Settings, values: Mapping[str, Any]) -> Iterator[tuple[str, Any, str]]:
    """Yield each flag that is set under its name in etcd 3.6, with the value and its origin."""
    for name, setting in given.items():
        if older := BY_NAME[name].same_as:
            yield older, values[BY_NAME[name].field], setting.origin
    for gate, enabled in values.get("feature_gates", {}).items():
        yield SWITCHES[gate], enabled, f"{gate} in {given['feature-gates'].origin}"


def read_file(path: Path) -> tuple[Settings, tuple[str, ...]]:
    """Return the settings in a config file, and its unknown keys. Raises OptionError."""
    by_key = _flattened(_load_mapping(path), path)
    options = {name: BY_NAME.get(_FILE_NAMES.get(name, name)) for name in by_key}
    given: Settings = {}
    for name, option in options.items():
        if option is None or by_key[name] is None:
            continue
        selects_default = option.blank_in_file and by_key[name] == ""
        if not selects_default:
            given[option.name] = Setting(_as_text(by_key[name]), f"{path}: {name}")
    return given, tuple(name for name, option in options.items() if not option)


def _load_mapping(path: Path) -> dict[Any, Any]:
    import yaml  # imported lazily: it takes 1 MB of memory, and most members do not need it

    try:
        content = yaml.safe_load(path.read_bytes()) or {}
    except OSError as error:
        raise OptionError(f"{path}: {error.strerror}") from error
    except yaml.YAMLError as error:
        raise OptionError(f"{path}: invalid YAML: {error}") from error
    if not isinstance(content, dict):
        raise OptionError(f"{path}: expected a YAML mapping")
    return content


def _flattened(content: dict[Any, Any], path: Path) -> dict[str, Any]:
    """Return a config file's values by key, with those of its sections at the top level."""
    by_key: dict[str, Any] = {}
    for key, value in content.items():
        if key in _SECTIONS:
            if value and not isinstance(value, dict):
                raise OptionError(f"{path}: {key}: expected a YAML mapping")
            by_key |= {_SECTIONS[key] + name: item for name, item in (value or {}).items()}
        elif key == "discovery-config":
            by_key |= _discovery_settings(value)
        elif key == "proxy" and isinstance(value, bool):  # YAML reads `on` and `off` as booleans
            by_key[key] = "on" if value else "off"
        else:
            by_key[str(key)] = value
    return by_key


def _discovery_settings(section: Any) -> dict[str, Any]:
    """Flatten the nested section for v3 discovery. Its durations may be numbers of nanoseconds."""
    by_key: dict[str, Any] = {}
    if not isinstance(section, dict):
        return by_key
    for key, value in section.items():
        if isinstance(value, dict):
            by_key |= _discovery_settings(value)
        elif str(key).endswith(("-timeout", "-time")) and isinstance(value, int):
            by_key[f"discovery-{key}"] = f"{value}ns"
        else:
            by_key[f"discovery-{key}"] = value
    return by_key


def _as_text(value: Any) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, list):
        return ",".join(map(str, value))
    return str(value)

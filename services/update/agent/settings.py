"""Parser for update.conf, which uses the same keys as on CoreOS.

/etc/coreos/update.conf overrides /usr/share/coreos/update.conf, which overrides
/usr/share/coreos/release. Each line is KEY=VALUE, and the value may be quoted.

    GROUP              the channel: alpha, beta or stable
    SERVER             the URL of a repository, or `disabled`
    REBOOT_STRATEGY    reboot, best-effort, off, or etcd-lock
    LOCKSMITHD_REBOOT_WINDOW_START, …_LENGTH, …_ZONE     the reboot window
    DOWNLOAD_USER, DOWNLOAD_PASSWORD                     credentials for the repository

The image's file also sets SERVER_ALPHA, SERVER_BETA and SERVER_STABLE, the default URL of each
channel. Proxies are taken from the environment (`services.lib.proxies`).

Invalid settings fail safe: with an invalid reboot strategy or window, the machine installs updates
but does not reboot automatically.
"""

from __future__ import annotations

import datetime
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import Path
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo

from services.lib import textfile
from services.lib.errors import StrakeError
from services.update.agent.windows import Window, WindowError, parse_window
from services.update.errors import UpdateError

FILES = (
    Path("/usr/share/coreos/release"),
    Path("/usr/share/coreos/update.conf"),
    Path("/etc/coreos/update.conf"),
)
"""In order of increasing precedence."""
LOCKSMITHD = tuple(Path(top, "systemd/system/locksmithd.service") for top in ("/etc", "/run"))
"""The unit that reboots CoreOS after an update. Masking it turns automatic reboots off."""

_LOCAL_ZONE = Path("/etc/localtime")
_CHANNEL = re.compile(r"[a-z0-9][a-z0-9_-]{0,63}")
_OMAHA_HOST = "public.update.core-os.net"
_OMAHA_PATH = "/v1/update"
_WINDOW = "REBOOT_WINDOW_"
_QUOTED = re.compile(r"""(["'])(.*?)\1(?:\s*#.*)?""")
_OFF = frozenset({"disabled", "off", "none", "false"})


class SettingsError(UpdateError):
    """update.conf is invalid or disables updates. The message names the key."""


class Strategy(StrEnum):
    """The reboot strategy, as in locksmith."""

    REBOOT = "reboot"
    BEST_EFFORT = "best-effort"
    ETCD_LOCK = "etcd-lock"
    FLEET_LOCK = "fleet-lock"
    OFF = "off"


@dataclass(frozen=True, slots=True)
class Settings:
    """The parsed contents of update.conf.

    `notes` are warnings for `strakectl status`. Each names a setting that could not be applied, and
    the consequence.
    """

    channel: str = ""
    channel_is_explicit: bool = False
    """Whether the channel was set in /etc/coreos/update.conf, and is not the image's default."""
    server: str = ""
    servers: Mapping[str, str] = field(default_factory=dict)
    """The default repository URL of each channel, used if `server` is empty."""
    strategy: Strategy = Strategy.BEST_EFFORT
    window: Window | None = None
    fleet_lock_url: str = ""
    """The base URL of the FleetLock server. It is set if the strategy is FLEET_LOCK."""
    fleet_lock_group: str = "default"
    values: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The merged keys, in uppercase, of update.conf and of locksmithd.service's environment."""
    user: str = ""
    password: str = field(default="", repr=False)
    notes: tuple[str, ...] = ()

    @property
    def disabled(self) -> bool:
        """Whether SERVER turns updates off."""
        return self.server.lower() in _OFF

    def repository_url(self, channel: str = "") -> str:
        """Return the repository URL of a channel, by default of the configured channel.

        Raises:
            SettingsError: updates are disabled, or the channel or its URL is missing or invalid.
        """
        channel = channel or self.channel
        server = self.server or self.servers.get(channel, "")
        if self.disabled:
            raise SettingsError(
                f"updates are disabled: SERVER={self.server}", f"remove that line from {FILES[-1]}"
            )
        if not _CHANNEL.fullmatch(channel):
            raise SettingsError(
                f"GROUP={channel} is not a valid channel name", "set GROUP to alpha, beta or stable"
            )
        if not server:
            known = ", ".join(sorted(self.servers)) or "none"
            raise SettingsError(
                f"no server is configured for channel {channel}",
                f"set SERVER=https://… in {FILES[-1]}, or use a channel that has a server: {known}",
            )
        return _validate_url(server)


def _validate_url(server: str) -> str:
    """Validate a repository URL and strip its trailing slash. Raises SettingsError."""
    try:
        parts = urlsplit(server)
        valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        valid = False
    if not valid:
        raise SettingsError(f"SERVER={server} is not a valid URL", "set SERVER=https://…")
    path = parts.path.rstrip("/")
    if parts.hostname == _OMAHA_HOST or path.endswith(_OMAHA_PATH):
        raise SettingsError(
            f"SERVER={server} is a CoreOS (Omaha) update server, which is not supported",
            f"remove that line from {FILES[-1]}, or set it to the URL of a repository",
        )
    return server.rstrip("/")


def load(
    files: Sequence[Path] = FILES,
    zone: Path = _LOCAL_ZONE,
    locksmithd: Sequence[Path] = LOCKSMITHD,
) -> Settings:
    """Read and merge the configuration files. Missing files are skipped.

    Raises:
        SettingsError: a file cannot be read, or is not UTF-8 text.
    """
    values: dict[str, str] = {}
    found: dict[str, str] = {}
    for path in files:
        found = parse(textfile.read(path, SettingsError)) if path.exists() else {}
        values |= found
    settings = replace(from_values(values, zone), channel_is_explicit="GROUP" in found)
    if any(path.is_symlink() and os.readlink(path) == os.devnull for path in locksmithd):
        note = "locksmithd.service is masked: automatic reboots are off"
        return replace(settings, strategy=Strategy.OFF, notes=(*settings.notes, note))
    return settings


def parse(text: str) -> dict[str, str]:
    """Parse KEY=VALUE lines into a dict with uppercase keys. Other lines are ignored."""
    values = {}
    for line in textfile.normalize(text).split("\n"):
        key, found, value = line.strip().removeprefix("export ").partition("=")
        key = key.strip()
        if found and not key.startswith("#"):
            values[key.upper()] = _value(value.strip())
    return values


def _value(text: str) -> str:
    """Strip the quotes and any trailing comment from a value."""
    if quoted := _QUOTED.fullmatch(text):
        return quoted[2]
    return re.split(r"\s#", text, maxsplit=1)[0].rstrip()


def from_values(values: Mapping[str, str], zone: Path = _LOCAL_ZONE) -> Settings:
    """Build the settings from parsed keys and values. `zone` is the local time zone file."""
    password = values.get("DOWNLOAD_PASSWORD", "")
    values = {key: value.strip() for key, value in values.items()}
    notes: list[str] = []
    strategy = _strategy(values.get("REBOOT_STRATEGY", ""), notes)
    try:
        window = _window(values, zone)
    except StrakeError as error:
        window, strategy = None, Strategy.OFF
        notes.append(f"{error.message}: automatic reboots are off; {error.hint}")
    prefix = "SERVER_"
    return Settings(
        channel=values.get("GROUP", "").lower(),
        server=values.get("SERVER", ""),
        servers={
            key.removeprefix(prefix).lower(): value
            for key, value in values.items()
            if key.startswith(prefix)
        },
        strategy=strategy,
        window=window,
        fleet_lock_url=values.get("FLEET_LOCK_URL", ""),
        fleet_lock_group=values.get("LOCKSMITHD_GROUP") or "default",
        values=values,
        user=values.get("DOWNLOAD_USER", ""),
        password=password,
        notes=tuple(notes),
    )


def _strategy(text: str, notes: list[str]) -> Strategy:
    if not text:
        return Strategy.BEST_EFFORT
    try:
        strategy = Strategy(text.lower().replace("_", "-"))
    except ValueError:
        known = ", ".join(Strategy)
        notes.append(
            f"REBOOT_STRATEGY={text} is unknown: automatic reboots are off;"
            f" expected one of {known}"
        )
        return Strategy.OFF
    return strategy


def _window(values: Mapping[str, str], local: Path) -> Window | None:
    start, length, name = (
        values.get(f"LOCKSMITHD_{_WINDOW}{key}", "") or values.get(f"{_WINDOW}{key}", "")
        for key in ("START", "LENGTH", "ZONE")
    )
    if not (start or length):
        return None
    if not (start and length):
        raise WindowError(
            f"{_WINDOW}START and {_WINDOW}LENGTH must be set together", "set both, or neither"
        )
    try:
        return parse_window(start, length, _zone(name, local))
    except WindowError as error:
        raise WindowError(f"reboot window: {error.message}", error.hint) from error


def _zone(name: str, local: Path) -> datetime.tzinfo:
    try:
        if name:
            return ZoneInfo(name)
        if not local.exists():
            return ZoneInfo("UTC")
        with local.open("rb") as file:
            return ZoneInfo.from_file(file, key=_zone_name(local))
    except (OSError, ValueError) as error:  # ZoneInfoNotFoundError is a KeyError
        raise WindowError(f"zone {name or local}: {error}", _ZONE_HINT) from error
    except KeyError as error:
        raise WindowError(f"zone {name} is unknown", _ZONE_HINT) from error


_ZONE_HINT = "use a name from /usr/share/zoneinfo, such as Europe/Berlin"


def _zone_name(local: Path) -> str:
    """Return the name of the time zone that /etc/localtime links to."""
    return str(local.resolve()).partition("zoneinfo/")[2] or "local time"

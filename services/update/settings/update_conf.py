"""The syntax and the keys of update.conf. Each line is KEY=VALUE, and the value may be quoted.

An unknown key or a malformed line becomes a `RebootRestriction`, which turns automatic reboots off:
`REBOOT_STRATGY=off` must not lead to a reboot. If the key resembles one that decides what is
downloaded, as `GRUOP` does, the periodic update check stops too.

With UPDATE_REBUILDERS (`rebuilders.KEY`), the owner requires that independent rebuilders have
reproduced a release. A typo must not lift that requirement. So if a faulty line resembles that key
(`rebuilders.is_meant`), the machine installs nothing, not even on request.
"""

from __future__ import annotations

import datetime
import difflib
import re
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from services.lib.cli import durations
from services.lib.release import rebuilders
from services.lib.text import textfile
from services.lib.text.sizes import parse_size
from services.update.settings.errors import RebootRestriction, SettingsError
from services.update.settings.model import DEFAULT_KEEP_RELEASES

CHANNEL_SERVER = "SERVER_"
"""The prefix of the keys that give each channel its default server."""
RATE_LIMIT = "DOWNLOAD_RATE_LIMIT"
MAX_AGE = "MAX_METADATA_AGE"
KEEP_RELEASES = "KEEP_RELEASES"
FLAVOR = "FLAVOR"
UPDATE_SERVER_KEYS = ("UPDATE_SERVER", "UPDATE_GROUP")
TOKEN = "UPDATE_SERVER_TOKEN"
WINDOW_KEYS = tuple(f"LOCKSMITHD_REBOOT_WINDOW_{name}" for name in ("START", "LENGTH", "ZONE"))
RELEASE_KEYS = tuple(
    f"{system}_RELEASE_{name}"
    for system in ("COREOS", "FLATCAR")
    for name in ("VERSION", "APPID", "BOARD")
)
"""What a machine reports to an Omaha server. Users override it to stay on a release."""

PROXY_KEYS = ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY")

_DOWNLOAD_KEYS = (
    "GROUP",
    "SERVER",
    *UPDATE_SERVER_KEYS,
    *(f"{CHANNEL_SERVER}{channel}" for channel in ("ALPHA", "BETA", "STABLE")),
    RATE_LIMIT,
    FLAVOR,
    *RELEASE_KEYS,
)
"""Keys that decide what is downloaded. If one is misspelled, the periodic update check stops."""
_LOCK_OPTIONS = (
    "ENDPOINT GROUP DEBUG ETCD_CAFILE ETCD_CERTFILE ETCD_KEYFILE ETCD_USERNAME ETCD_PASSWORD"
).split()
KEYS = frozenset(
    {
        *_DOWNLOAD_KEYS,
        *PROXY_KEYS,
        "DOWNLOAD_USER",
        "DOWNLOAD_PASSWORD",
        "REGISTRY_AUTH_FILE",
        MAX_AGE,
        KEEP_RELEASES,
        rebuilders.KEY,
        TOKEN,
        "MACHINE_ALIAS",
        "MACHINE_ZONE",
        "REBOOT_STRATEGY",
        "FLEET_LOCK_URL",
        "LOCKSMITHD_FLEET_LOCK_ID",
        *WINDOW_KEYS,
        *(f"LOCKSMITH{program}_{name}" for program in ("D", "CTL") for name in _LOCK_OPTIONS),
    }
)
_OLD_NAMES = {key.removeprefix("LOCKSMITHD_"): key for key in WINDOW_KEYS}
_OLD_NAMES[rebuilders.SHORT_KEY] = rebuilders.KEY
_ABOUT_UPDATES = re.compile(r"LOCKSMITH|REBOOT|STRATEGY|WINDOW|UPDATE|FLEET_LOCK|REBUILDER")
_ASSIGNMENT = re.compile(r"(?:export\s+)?([^\s=]+)\s*=\s*(.*)")
_QUOTED = re.compile(r"""(["'])(.*?)\1(?:\s*#.*)?""")
_RATE = re.compile(r"(\d{1,15}(?:\.\d+)?) ?(?:([kKmMgG])i?)?(?:B(?:/s)?)?", re.ASCII)
_MIN_RATE = 1024
_MAX_KEEP_RELEASES = 20


class Source(NamedTuple):
    """The known keys that one file or drop-in sets, and what could not be understood in it."""

    name: str
    values: Mapping[str, str]
    restrictions: tuple[RebootRestriction, ...] = ()

    def without_proxies(self) -> Source:
        """Return the source without its proxy variables."""
        values = {key: value for key, value in self.values.items() if key not in PROXY_KEYS}
        return Source(self.name, values, self.restrictions)


def parse(text: str) -> dict[str, str]:
    """Parse KEY=VALUE lines into a dict with uppercase keys. Other lines are ignored."""
    found = (_ASSIGNMENT.fullmatch(line) for _, line in _lines(text))
    return {match[1].upper(): _value(match[2]) for match in found if match}


def read(
    name: str, text: str, *, shared: bool = False, brand_channels: Collection[str] = ()
) -> Source:
    """Parse a file that the owner wrote. For `shared` and `brand_channels`, see `checked`."""
    source = checked(name, parse(text), shared=shared, brand_channels=brand_channels)
    malformed = (
        RebootRestriction(
            f"{name}: line {number} is not KEY=VALUE{_excerpt(line)}",
            "correct or remove it",
            stops_updates=rebuilders.is_meant(line),
            about_rebuilders=rebuilders.is_meant(line),
        )
        for number, line in _lines(text)
        if not _ASSIGNMENT.fullmatch(line) and (not shared or is_about_updates(line))
    )
    return Source(name, source.values, (*malformed, *source.restrictions))


def checked(
    name: str,
    values: Mapping[str, str],
    *,
    shared: bool = False,
    brand_channels: Collection[str] = (),
) -> Source:
    """Keep the known keys, under their current names, and make each unknown key a restriction.

    A `shared` source, such as a unit's environment, may also hold variables for other purposes.
    There, an unknown key is ignored unless it seems to be about updates.

    `brand_channels` are the image's channels besides alpha, beta and stable. A key such as
    SERVER_LTS2027 is known if lts2027 is among them, or if the same source has GROUP=lts2027.
    """
    known = {_OLD_NAMES[key]: value for key, value in values.items() if key in _OLD_NAMES}
    servers = {
        f"{CHANNEL_SERVER}{channel.upper()}"
        for channel in (values.get("GROUP", ""), *brand_channels)
    }
    restrictions = []
    for key, value in values.items():
        if key in KEYS or key in servers:
            # A key's current name wins over its old name, unless its value is empty.
            known[key] = value or known.get(key, "")
        elif key not in _OLD_NAMES and (not shared or is_about_updates(key)):
            restrictions.append(_unknown_key(name, key))
    return Source(name, known, tuple(restrictions))


def is_about_updates(text: str) -> bool:
    """Return whether a variable's name, or a line, seems to be meant for updates or reboots."""
    text = text.upper()
    # A variable such as FTP_PROXY would otherwise pass for a misspelling of HTTP_PROXY.
    if text.partition("=")[0].endswith("_PROXY"):
        return False
    return bool(
        _ABOUT_UPDATES.search(text) or difflib.get_close_matches(text, KEYS, n=1, cutoff=0.85)
    )


def parse_rate(text: str) -> int:
    """Parse a rate in bytes per second, such as `500K`. Return 0 if it means no limit.

    Raises:
        SettingsError: the rate is malformed, or too low to finish an update.
    """
    match = _RATE.fullmatch(text or "0")
    if match is None:
        raise SettingsError(
            f"{RATE_LIMIT}={text} is not a valid rate", "use bytes per second, such as 500K or 2M"
        )
    rate = parse_size(match[0].removesuffix("/s"))
    # The first group is the number without its unit. Only a written 0 means no limit.
    if float(match[1]) > 0 and rate < _MIN_RATE:
        raise SettingsError(
            f"{RATE_LIMIT}={text} is less than 1K", "the unit is bytes per second: add K or M"
        )
    return rate


def parse_age(text: str) -> datetime.timedelta | None:
    """Parse a maximum metadata age, such as `90d`. Return None if it is empty.

    Raises:
        SettingsError: the age is malformed, or less than an hour.
    """
    if not text:
        return None
    try:
        seconds = durations.parse_duration(text, maximum=datetime.timedelta.max.days * 86400)
    except ValueError:
        seconds = 0
    if seconds < 3600 or text.endswith("m"):  # An `m` here is probably meant as months.
        raise SettingsError(
            f"{MAX_AGE}={text} is not a valid age",
            "use hours, days or weeks, such as 90d; until then, expiry is strict",
        )
    return datetime.timedelta(seconds=seconds)


def parse_keep_releases(text: str) -> int:
    """Parse the number of releases to keep. Raises SettingsError."""
    if not text:
        return DEFAULT_KEEP_RELEASES
    if not re.fullmatch(r"[0-9]{1,2}", text) or int(text) > _MAX_KEEP_RELEASES:
        raise SettingsError(
            f"{KEEP_RELEASES}={text} is not valid", f"use a number from 0 to {_MAX_KEEP_RELEASES}"
        )
    return int(text)


def _unknown_key(name: str, key: str) -> RebootRestriction:
    """Return the restriction for an unknown key in the file `name`, with the likely right key."""
    if rebuilders.is_meant(key):
        cause = f"{name}: the key {key} is unknown"
        remedy = f"did you mean {rebuilders.KEY}?"
        return RebootRestriction(cause, remedy, stops_updates=True, about_rebuilders=True)
    matches = difflib.get_close_matches(key, sorted(KEYS - {rebuilders.KEY}), n=1, cutoff=0.6)
    nearest = matches[0] if matches else ""
    return RebootRestriction(
        f"{name}: the key {key} is unknown",
        f"did you mean {nearest}?" if nearest else "correct or remove it",
        stops_updates=nearest in _DOWNLOAD_KEYS,
    )


def _lines(text: str) -> Iterator[tuple[int, str]]:
    for number, line in enumerate(textfile.normalize(text).split("\n"), 1):
        if (line := line.strip()) and not line.startswith(("#", ";")):
            yield number, line


def _value(text: str) -> str:
    """Strip the quotes and any trailing comment from a value."""
    if quoted := _QUOTED.fullmatch(text):
        return quoted[2]
    return re.split(r"\s#", text, maxsplit=1)[0].rstrip()


def _excerpt(line: str) -> str:
    """Quote a malformed line for a message, or return "" if the line may hold a secret.

    `REBOOT_STRATEGY off` is quoted. A line with PASS or TOKEN in it is not. Nor is a line that has
    nothing to do with updates, because it could be the second half of a password.
    """
    secret = re.search("PASS|TOKEN", line.upper())
    return f" ({line[:60]})" if is_about_updates(line) and not secret else ""

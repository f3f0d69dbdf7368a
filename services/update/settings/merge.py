"""Combine update.conf, the units and Zincati's fragments into the effective settings.

The *ranked* sources of keys are, in order of increasing precedence: the image's files in
/usr/share/coreos, /oem/update.conf, /etc/coreos/update.conf, and the environment files and flags
that drop-ins give to the units. `Environment=` lines and Zincati's fragments are *unranked*: they
have no place in that order. If one of them gives a key another value than the owner's ranked
sources do, that is a *contradiction*, because the owner may have meant either value.

Each contradiction or invalid value becomes a `RebootRestriction`. Any restriction turns automatic
reboots off, and one with `stops_updates` also stops the periodic update check. For example, if
update.conf has GROUP=beta and a drop-in has Environment=GROUP=stable, both are off, and
`strakectl status` names the two files.

Zincati is the update agent of Fedora CoreOS, and its *fragments* are its configuration files.
`BRANCHES` are the built-in channels. A brand may add others, such as lts2027.
"""

from __future__ import annotations

import contextlib
import datetime
import os
import re
import zoneinfo
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from urllib.parse import unquote, urlsplit

from services.lib.errors import StrakeError
from services.lib.machine import reboot_windows
from services.lib.oci import reference
from services.lib.release import development, flavors, rebuilders
from services.lib.release.version import BRANCHES
from services.update.settings import model, rebuilder_policy, units, update_conf, urls, zincati
from services.update.settings.errors import UPDATE_CONF, RebootRestriction, SettingsError
from services.update.settings.host import SettingsHost
from services.update.settings.model import Settings, Strategy
from services.update.settings.update_conf import (
    CHANNEL_SERVER,
    UPDATE_SERVER_KEYS,
    WINDOW_KEYS,
    Source,
)
from services.update.settings.zincati import Zincati

_IMAGE_FILES = ("/usr/share/coreos/release", "/usr/share/coreos/update.conf")
_SECRET = re.compile("PASSWORD$|TOKEN$")
_READABLE_BY_ALL = 0o004
_OEM_FILE = "/oem/update.conf"
_OEM_HOOK = "/oem/bin/oem-postinst"
_FLATCAR_FILE = "/etc/flatcar/update.conf"
"""The same file as `UPDATE_CONF`, unless the owner has replaced the link /etc/flatcar."""
_CONFIG_FAILED = "/run/strake/config-failed"
"""Provisioning leaves this file if the user data was not applied."""
_DECIDE_DOWNLOADS = ("GROUP", "SERVER", update_conf.RATE_LIMIT, rebuilders.KEY, *UPDATE_SERVER_KEYS)
"""A contradiction in one of these keys stops updates, and not only reboots."""
_LOCAL_ZONE = Path("/etc/localtime")
_ZONE_HINT = "use a name from /usr/share/zoneinfo, such as Europe/Berlin"
_THIS_HOST = SettingsHost()


def load(host: SettingsHost = _THIS_HOST) -> Settings:
    """Read and merge all settings.

    Raises:
        SettingsError: update.conf cannot be read, or is not UTF-8 text.
    """
    defaults: dict[str, str] = {}
    for name in _IMAGE_FILES:
        defaults |= update_conf.parse(host.read(name) or "")
    brand_channels = frozenset(_servers(defaults)) - {*BRANCHES}

    from_units = units.read(host)
    fragments = zincati.read(host)
    ranked = [*_files(host, brand_channels), *from_units.overrides]
    unranked = [*from_units.variables, *_zincati_keys(fragments)]
    owner_values, contradictions = _merged(ranked, unranked)
    values = defaults | owner_values

    restrictions = [
        *_modified(host),
        *from_units.restrictions,
        *fragments.restrictions,
        *(restriction for source in (*ranked, *unranked) for restriction in source.restrictions),
        *contradictions,
        *_release_overrides(owner_values),
        *_failed_provisioning(host),
    ]
    # If the policy for rebuilders is invalid, updates stop. A misspelled line such as
    # UPDATE_REBUILDRS=2 has its restriction already, and must not get a second one.
    policy = rebuilder_policy.read(host, values, restrictions)
    is_error_listed = any(restriction.about_rebuilders for restriction in restrictions)
    if policy.error and not is_error_listed:
        restrictions.append(RebootRestriction.of(policy.error, stops_updates=True))

    zone = host.path(str(_LOCAL_ZONE))
    settings = from_values(values, zone, restrictions, fragments, brand_channels)
    if group_is_not_a_channel(settings):
        # GROUP names a group on the update server, so the channel is the image's default.
        settings = replace(settings, channel=defaults.get("GROUP", "").lower())
    else:
        settings = replace(settings, channel_is_explicit="GROUP" in owner_values)
    notes = (
        *settings.notes,
        *from_units.notes,
        *fragments.notes,
        *_exposed(host, ranked),
        *rebuilder_policy.notes(host, values, policy),
    )
    return replace(settings, rebuilder_policy=policy, notes=notes)


def _release_overrides(owner_values: Mapping[str, str]) -> Iterator[RebootRestriction]:
    """Stop updates if the owner overrides the reported release, as CoreOS users do to pin it."""
    for key in update_conf.RELEASE_KEYS:
        if owner_values.get(key):
            yield RebootRestriction(
                f"{key}={owner_values[key]} is taken as a wish to stay on this release",
                "remove it, and use: sudo strakectl pin VERSION",
                stops_updates=True,
            )


def _failed_provisioning(host: SettingsHost) -> Iterator[RebootRestriction]:
    if host.has(_CONFIG_FAILED):
        cause = "the user data was not applied, and it may limit updates"
        yield RebootRestriction(cause, "to see why, run: sudo strakectl config status")


def _modified(host: SettingsHost) -> Iterator[RebootRestriction]:
    """Stop updates on a machine that `./strake push` has changed."""
    if kind := development.modification(host.root):
        yield RebootRestriction(*development.describe(kind), stops_updates=True)


def _exposed(host: SettingsHost, sources: Sequence[Source]) -> Iterator[str]:
    """Name the files with a password or a token that every local user can read."""
    for source in sources:
        secret_keys = (key for key, value in source.values.items() if value and _SECRET.search(key))
        for key in secret_keys:
            with contextlib.suppress(OSError):
                if host.path(source.name).stat().st_mode & _READABLE_BY_ALL:
                    yield f"every user can read {key}: run `sudo chmod 600 {source.name}`"


def group_is_not_a_channel(settings: Settings) -> bool:
    """Return whether GROUP names a group on the update server, as on CoreOS, and no channel.

    That is the case if the machine has an update server, and no channel has that name. With
    GROUP=canaries, for example, the machine joins the server's group `canaries` and stays on its
    channel. The channel decides which signatures the machine accepts, so it is never taken from the
    server.
    """
    name = settings.values.get("GROUP", "").lower()
    return bool(
        name and name not in (*BRANCHES, *settings.brand_channels) and settings.update_server_url()
    )


def _servers(values: Mapping[str, str]) -> dict[str, str]:
    """Return the default server of each channel, from keys such as SERVER_BETA."""
    return {
        key.removeprefix(CHANNEL_SERVER).lower(): value
        for key, value in values.items()
        if key.startswith(CHANNEL_SERVER)
    }


def _files(host: SettingsHost, brand_channels: frozenset[str]) -> Iterator[Source]:
    """Yield the owner's update.conf files, in order of increasing precedence."""
    try:
        if host.can_read_oem() and (text := host.read(_OEM_FILE)) is not None:
            yield update_conf.read(_OEM_FILE, text, brand_channels=brand_channels)
        if host.can_read_oem() and host.has(_OEM_HOOK):
            cause = f"{_OEM_HOOK} could veto an update, but is not run"
            remedy = "turn it into a drain hook in /etc/strake/drain.d, and remove it"
            yield Source(_OEM_HOOK, {}, (RebootRestriction(cause, remedy),))
    except SettingsError as error:
        yield Source(_OEM_FILE, {}, (RebootRestriction.of(error, stops_updates=True),))
    # /etc/flatcar is normally a link to /etc/coreos. The one file is then read once, under its name
    # in /etc/coreos. If there are two files, Flatcar's is yielded last, and so takes precedence.
    names = {os.path.realpath(host.path(name)): name for name in (_FLATCAR_FILE, UPDATE_CONF)}
    for name in reversed(names.values()):
        if (text := host.read(name)) is not None:
            yield update_conf.read(name, text, brand_channels=brand_channels)


def _zincati_keys(fragments: Zincati) -> Iterator[Source]:
    """Yield those of Zincati's settings that update.conf has a key for."""
    keys = {"group": "LOCKSMITHD_GROUP", "node_uuid": "LOCKSMITHD_FLEET_LOCK_ID"}
    if fragments.strategy == "fleet_lock":
        keys["fleet_lock"] = "FLEET_LOCK_URL"
    for name, key in keys.items():
        if name in fragments.values:
            yield Source(fragments.files[name], {key: fragments.values[name]})


def _merged(
    ranked: Sequence[Source], unranked: Sequence[Source]
) -> tuple[dict[str, str], list[RebootRestriction]]:
    """Return the owner's keys, and a restriction for each key on which the sources contradict.

    If a ranked and an unranked source both set a key:

    - An empty value gives way to the other one.
    - For a proxy variable, the unranked value wins, and that is no contradiction.
    - Otherwise the ranked value wins, and a different unranked value is a contradiction.
    """
    from_ranked = _last_assignments(ranked)
    from_unranked = _last_assignments(unranked)
    values = {key: value for key, (value, _) in (from_unranked | from_ranked).items()}
    contradictions = []
    for key in sorted(from_ranked.keys() & from_unranked.keys()):
        ranked_value, ranked_file = from_ranked[key]
        unranked_value, unranked_file = from_unranked[key]
        if not ranked_value or key in update_conf.PROXY_KEYS:
            values[key] = unranked_value
        elif unranked_value and ranked_value != unranked_value:
            contradictions.append(
                RebootRestriction(
                    f"{ranked_file} and {unranked_file} set {key} differently",
                    "remove one of the two",
                    stops_updates=key in _DECIDE_DOWNLOADS,
                    about_rebuilders=key == rebuilders.KEY,
                )
            )
    return values, contradictions


def _last_assignments(sources: Sequence[Source]) -> dict[str, tuple[str, str]]:
    """Map each key to its value and file in the last source that sets it."""
    return {key: (value, source.name) for source in sources for key, value in source.values.items()}


def from_values(
    values: Mapping[str, str],
    zone: Path = _LOCAL_ZONE,
    restrictions: Sequence[RebootRestriction] = (),
    fragments: Zincati | None = None,
    brand_channels: frozenset[str] = frozenset(),
) -> Settings:
    """Build the settings from merged keys. `zone` is the local time zone file.

    An invalid value keeps its default, and adds to the `restrictions` that the caller has found.
    """
    fragments = fragments or Zincati()
    values = {
        key: value if key.endswith("PASSWORD") else value.strip() for key, value in values.items()
    }
    server, user, password = _split_login(values.get("SERVER", ""))
    settings = Settings(
        channel=values.get("GROUP", "").lower(),
        server=server,
        servers=_servers(values),
        brand_channels=brand_channels,
        update_server=values.get("UPDATE_SERVER", ""),
        group=values.get("UPDATE_GROUP", ""),
        flavor=flavors.stored(values.get(update_conf.FLAVOR, "").lower()),
        values=values,
        user=values.get("DOWNLOAD_USER") or user,
        password=values.get("DOWNLOAD_PASSWORD") or password,
        proxies={
            key.removesuffix("_PROXY").lower(): values[key]
            for key in update_conf.PROXY_KEYS
            if values.get(key)
        },
        wariness=fragments.values.get("rollout_wariness"),
        check_interval_s=fragments.values.get("steady_interval_secs", 0),
    )
    all_restrictions = [
        *restrictions,
        *_server_restrictions(settings),
        *_update_server_restrictions(settings),
    ]
    if group_is_not_a_channel(settings):
        settings = replace(settings, group=settings.group or values["GROUP"])
    try:
        keep = update_conf.parse_keep_releases(values.get(update_conf.KEEP_RELEASES, ""))
        settings = replace(settings, keep_releases=keep)
    except SettingsError as error:
        all_restrictions.append(RebootRestriction.of(error, stops_updates=True))
    try:
        rate = update_conf.parse_rate(values.get(update_conf.RATE_LIMIT, ""))
        settings = replace(settings, rate_limit=rate)
    except SettingsError as error:
        all_restrictions.append(RebootRestriction.of(error, stops_updates=True))
    try:
        age = update_conf.parse_age(values.get(update_conf.MAX_AGE, ""))
        settings = replace(settings, max_metadata_age=age)
    except SettingsError as error:
        all_restrictions.append(RebootRestriction.of(error))
    try:
        settings = replace(settings, window=_window(values, fragments, zone))
    except StrakeError as error:
        all_restrictions.append(RebootRestriction.of(error))
    try:
        settings = _with_strategy(settings, fragments)
    except SettingsError as error:
        all_restrictions.append(RebootRestriction.of(error))
    return _restricted(settings, list(dict.fromkeys(all_restrictions)))


def _restricted(settings: Settings, restrictions: Sequence[RebootRestriction]) -> Settings:
    """Return the settings with reboots, and perhaps updates, off as the restrictions require."""
    causes = [restriction.cause for restriction in restrictions]
    if settings.requested_strategy is Strategy.OFF:
        causes.insert(0, "REBOOT_STRATEGY=off")
    return replace(
        settings,
        strategy=Strategy.OFF if causes else settings.requested_strategy,
        off_reason=next(iter(causes), ""),
        updates_off_reason=next(
            (restriction.cause for restriction in restrictions if restriction.stops_updates), ""
        ),
        notes=tuple(map(str, restrictions)),
    )


def _split_login(server: str) -> tuple[str, str, str]:
    """Split `https://user:password@host` into the URL without the login, user and password."""
    if not urls.is_http_url(server):
        return reference.split_login(server) if reference.is_registry(server) else (server, "", "")
    parts = urlsplit(server)
    plain = parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl()
    return plain, unquote(parts.username or ""), unquote(parts.password or "")


def _server_restrictions(settings: Settings) -> Iterator[RebootRestriction]:
    """Yield a restriction if SERVER turns updates off, or if SERVER or the channel is invalid.

    Flatcar's manual tells users to turn updates off by setting SERVER to any invalid value. Such an
    owner does not expect a reboot either, not even for an update that is staged already.
    """
    try:
        if settings.disabled:
            yield RebootRestriction(f"SERVER={settings.server}", stops_updates=True)
        elif settings.server:
            urls.checked_server(settings.server)
        if settings.channel and not group_is_not_a_channel(settings):
            model.check_channel(settings.channel)
    except SettingsError as error:
        yield RebootRestriction.of(error)


def _update_server_restrictions(settings: Settings) -> Iterator[RebootRestriction]:
    """Return a restriction for each fault in the settings of the update server.

    Each one stops updates, because a machine that is meant to obey an update server must not update
    without it.
    """
    values = settings.values
    problems = []
    if settings.update_server and not urls.is_http_url(settings.update_server):
        problems.append(("UPDATE_SERVER is not a valid URL", "use https://HOST/v1/update/"))
    # A token may have only visible ASCII characters.
    if not re.fullmatch(r"[!-~]*", values.get(update_conf.TOKEN, "")):
        problems.append((f"{update_conf.TOKEN} has invalid characters", "copy the token again"))
    if settings.group and group_is_not_a_channel(settings):
        problems.append(("GROUP and UPDATE_GROUP both name a group", "set GROUP to the channel"))
    if not (settings.update_server_url() or settings.disabled):
        problems += (
            (f"{key} is set, but there is no update server", "set UPDATE_SERVER, or remove it")
            for key in ("UPDATE_GROUP", update_conf.TOKEN)
            if values.get(key)
        )
    return (RebootRestriction(*problem, stops_updates=True) for problem in problems)


def _with_strategy(settings: Settings, fragments: Zincati) -> Settings:
    """Set the requested strategy and its FleetLock server. Raises SettingsError."""
    text, url = (settings.values.get(key, "") for key in ("REBOOT_STRATEGY", "FLEET_LOCK_URL"))
    default = Strategy.FLEET_LOCK if url else Strategy.BEST_EFFORT
    try:
        strategy = Strategy(text.lower().replace("_", "-") or default)
    except ValueError:
        raise SettingsError(
            f"REBOOT_STRATEGY={text} is unknown", f"expected one of {', '.join(Strategy)}"
        ) from None
    if url and strategy not in (Strategy.FLEET_LOCK, Strategy.OFF):
        where = fragments.files.get("fleet_lock", "FLEET_LOCK_URL")
        raise SettingsError(
            f"{where} asks for a FleetLock server, but REBOOT_STRATEGY is {text}",
            "remove one of the two",
        )
    # Zincati expands these variables in the URL.
    variables = {
        "basearch": os.uname().machine,
        "group": settings.values.get("LOCKSMITHD_GROUP") or "default",
        "stream": settings.channel,
    }
    for name, value in variables.items():
        url = url.replace(f"${{{name}}}", value)
    if strategy is Strategy.FLEET_LOCK and ("${" in url or not urls.is_http_url(url)):
        raise SettingsError(
            f"{url!r} is not the URL of a FleetLock server", "set FLEET_LOCK_URL=https://…"
        )
    return replace(settings, requested_strategy=strategy, fleet_lock_url=url)


def _window(
    values: Mapping[str, str], fragments: Zincati, local: Path
) -> reboot_windows.Window | reboot_windows.Windows | None:
    """Return the reboot window of update.conf or of Zincati. Raises WindowError.

    `local` is the local time zone file. Each key may also be written without LOCKSMITHD_.
    """
    start, length, zone = (
        values.get(key, "") or values.get(key.removeprefix("LOCKSMITHD_"), "")
        for key in WINDOW_KEYS
    )
    # Zincati's windows count only with its strategy "periodic".
    periodic = fragments.strategy == "periodic" and fragments.windows
    if periodic and (start or length):
        raise reboot_windows.WindowError(
            f"{fragments.files['window']} and {WINDOW_KEYS[0]} both set a reboot window",
            "remove one of the two",
        )
    is_complete = start and length
    if (start or length or zone) and not is_complete:
        raise reboot_windows.WindowError(
            "REBOOT_WINDOW_START and REBOOT_WINDOW_LENGTH must be set together",
            "set both, or remove all keys of the window",
        )
    try:
        if periodic:
            return _zincati_windows(fragments, local)
        return reboot_windows.parse_window(start, length, _zone(zone, local)) if start else None
    except reboot_windows.WindowError as error:
        where = fragments.files["window"] if periodic else "reboot window"
        raise reboot_windows.WindowError(f"{where}: {error.message}", error.hint) from error


def _zincati_windows(fragments: Zincati, local: Path) -> reboot_windows.Windows:
    name = fragments.values.get("time_zone", "UTC")
    zone = _zone("" if name == "localtime" else name, local)
    return reboot_windows.Windows(
        tuple(reboot_windows.parse_window(*window, zone) for window in fragments.windows)
    )


def _zone(name: str, local: Path) -> datetime.tzinfo:
    """Return the named time zone, or that of the file `local` if the name is empty."""
    try:
        if name:
            return zoneinfo.ZoneInfo(name)
        if not os.path.lexists(local):
            return zoneinfo.ZoneInfo("UTC")
        with local.open("rb") as file:
            key = str(local.resolve()).partition("zoneinfo/")[2] or "local time"
            return zoneinfo.ZoneInfo.from_file(file, key=key)
    except (OSError, ValueError) as error:
        raise reboot_windows.WindowError(f"zone {name or local}: {error}", _ZONE_HINT) from error
    except KeyError as error:  # ZoneInfoNotFoundError is a KeyError.
        raise reboot_windows.WindowError(f"zone {name} is unknown", _ZONE_HINT) from error

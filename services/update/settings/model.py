"""The merged update settings, and how they decide a machine's channel and server."""

from __future__ import annotations

import datetime
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from urllib.parse import unquote, urlsplit

from services.lib.machine import reboot_windows
from services.lib.release.rebuilders import RebuilderPolicy
from services.lib.release.version import BRANCHES
from services.update.machine.status import State
from services.update.settings.errors import UPDATE_CONF, SettingsError
from services.update.settings.urls import checked_server, is_http_url, is_update_server

DEFAULT_KEEP_RELEASES = 3

_BEFORE_STABLE = BRANCHES[:-1]
_CHANNEL = re.compile(r"[a-z0-9][a-z0-9_-]{0,63}")
_OFF = frozenset({"disabled", "off", "none", "false"})


class ChannelSource(StrEnum):
    """Where a machine's channel comes from, in order of precedence.

    Suppose that a machine is installed from the alpha image of 400.0.0, which has since been
    promoted to stable. Its source is `UNDECIDED` until its first update check. That finds the
    promotion, and the machine follows stable, with the source `RELEASE`.
    """

    COMMAND = "command"
    """It was given with `--channel`."""
    SETTINGS = "settings"
    """The owner has set GROUP."""
    RELEASE = "release"
    """It is the most stable channel that had carried the installed release."""
    FIRST_CHECK = "first-check"
    """It was the image's default at the first update check, and the machine has kept it."""
    IMAGE = "image"
    """It is the running image's default."""
    UNDECIDED = "undecided"
    """The machine is new, and has not read verified metadata yet."""


class Strategy(StrEnum):
    """The reboot strategy: those of locksmith, and Zincati's FleetLock."""

    REBOOT = "reboot"
    BEST_EFFORT = "best-effort"
    ETCD_LOCK = "etcd-lock"
    FLEET_LOCK = "fleet-lock"
    OFF = "off"


@dataclass(frozen=True, slots=True)
class Settings:
    """The effective update settings.

    Attributes:
        channel_is_explicit: whether the channel is the owner's choice, and not the image's default.
        servers: the default repository URL of each channel, used if `server` is empty.
        brand_channels: the brand's own channels, such as lts2027, for which the image has a server.
        update_server: the value of UPDATE_SERVER. See `update_server_url`.
        group: the machine's group on the update server, or "" if it is named after the channel.
        strategy: the strategy in force. It is OFF if anything forbids automatic reboots.
        requested_strategy: the strategy that the settings ask for, before any restriction.
        off_reason: why `strategy` is OFF.
        updates_off_reason: why the periodic check does not run, or "" if it does.
        fleet_lock_url: the base URL of the FleetLock server, if that strategy was requested.
        values: the merged keys of all sources, in uppercase.
        proxies: the proxy variables of the update agent, keyed as by `proxies.environment`.
            Commands that download outside the agent's unit need them too.
        rate_limit: the highest download rate in bytes per second, or 0 for no limit.
        max_metadata_age: the age up to which metadata is accepted, in place of its expiry dates.
        flavor: the flavor to install, or "" for the one that is running.
        keep_releases: the number of earlier releases that stay available without a network.
        wariness: the machine's place in a phased rollout, from 0 (first) to 1 (last), if it is set.
        check_interval_s: the least time between two periodic checks, or 0 for the timer's pace.
        rebuilder_policy: the independent rebuilders who must have reproduced whatever is installed.
        notes: lines for `strakectl status`. Each names a setting and its consequence.
    """

    channel: str = ""
    channel_is_explicit: bool = False
    server: str = ""
    servers: Mapping[str, str] = field(default_factory=dict)
    brand_channels: frozenset[str] = frozenset()
    update_server: str = field(default="", repr=False)
    group: str = ""
    strategy: Strategy = Strategy.BEST_EFFORT
    requested_strategy: Strategy = Strategy.BEST_EFFORT
    off_reason: str = ""
    updates_off_reason: str = ""
    flavor: str = ""
    window: reboot_windows.Window | reboot_windows.Windows | None = None
    fleet_lock_url: str = ""
    values: Mapping[str, str] = field(default_factory=dict, repr=False)
    user: str = ""
    password: str = field(default="", repr=False)
    proxies: Mapping[str, str] = field(default_factory=dict, repr=False)
    rate_limit: int = 0
    max_metadata_age: datetime.timedelta | None = None
    keep_releases: int = DEFAULT_KEEP_RELEASES
    wariness: float | None = None
    check_interval_s: int = 0
    rebuilder_policy: RebuilderPolicy = field(default_factory=RebuilderPolicy, repr=False)
    notes: tuple[str, ...] = ()

    def effective_channel(self, state: State) -> str:
        """Return the channel that the machine follows.

        In order of precedence: the channel given with `--channel`, GROUP in
        /etc/coreos/update.conf, the channel of the first update check, and the image's default.
        """
        if state.channel:
            return state.channel
        if self.channel_is_explicit:
            return self.channel
        return state.followed or self.channel

    def channel_source(self, state: State) -> ChannelSource:
        """Return where the channel comes from."""
        if state.channel:
            return ChannelSource.COMMAND
        if self.channel_is_explicit:
            return ChannelSource.SETTINGS
        if state.followed:
            return ChannelSource.RELEASE if state.chosen_for else ChannelSource.FIRST_CHECK
        is_new = not (state.last_check or state.history)
        may_be_promoted = self.channel in _BEFORE_STABLE
        if is_new and may_be_promoted and not self.group:
            return ChannelSource.UNDECIDED
        return ChannelSource.IMAGE

    def is_channel_undecided(self, state: State) -> bool:
        """Return whether the next update check may still choose the machine's channel.

        That is so for a new machine before its first check. It stays so after a check has chosen
        alpha or beta, because that check may have read an outdated mirror, which did not yet show
        the promotion to stable. The choice becomes final when the machine installs an update, or is
        given a group.
        """
        source = self.channel_source(state)
        if source is ChannelSource.RELEASE:
            is_final = bool(state.history or self.group)
            return state.followed in _BEFORE_STABLE and not is_final
        return source is ChannelSource.UNDECIDED

    @property
    def disabled(self) -> bool:
        """Whether SERVER turns updates off."""
        return self.server.lower() in _OFF

    def update_server_url(self, channel: str = "") -> str:
        """Return the URL of the update server that chooses releases, or "" if there is none.

        It is UPDATE_SERVER, or else the channel's server if that is an Omaha endpoint.
        """
        server = self.server or self.servers.get(channel or self.channel, "")
        if self.disabled:
            return ""
        return self.update_server or (server if is_update_server(server) else "")

    def token_for(self, url: str, channel: str = "") -> str:
        """Return the machine's credential if `url` is on the update server, and otherwise ""."""
        server = self.update_server_url(channel)
        if not (is_http_url(url) and is_http_url(server)):
            return ""
        ours = urlsplit(server)
        other = urlsplit(url)
        if (ours.scheme, ours.hostname, ours.port) != (other.scheme, other.hostname, other.port):
            return ""
        return self.values.get("UPDATE_SERVER_TOKEN") or unquote(ours.password or "")

    def repository_url(self, channel: str = "") -> str:
        """Return the repository URL of a channel, by default of the configured channel.

        Raises:
            SettingsError: updates are disabled, or the channel or its URL is missing or invalid.
        """
        channel = channel or self.channel
        server = self.server or self.servers.get(channel, "")
        if self.disabled:
            raise SettingsError(
                f"updates are disabled: SERVER={self.server}",
                f"remove that line from {UPDATE_CONF}",
            )
        check_channel(channel)
        if not server:
            known = ", ".join(sorted(self.servers)) or "none"
            raise SettingsError(
                f"no server is configured for channel {channel}",
                f"set SERVER=https://… in {UPDATE_CONF},"
                f" or use a channel that has a server: {known}",
            )
        return checked_server(server)


def check_channel(channel: str) -> None:
    """Raise SettingsError unless `channel` is a valid channel name."""
    if not _CHANNEL.fullmatch(channel):
        raise SettingsError(
            f"GROUP={channel} is not a valid channel name", "set GROUP to a channel, such as stable"
        )

"""Choose the channel of a newly installed machine whose owner has set none.

Promoting a release to another channel does not change it, so the image still names the channel that
it was cut for. The machine takes the most stable channel that has ever carried its version. The
signed snapshot says which have: each release has a role in each of its channels, such as
`beta-400.1.0.json`, and TUF never lets a snapshot drop a role.

A mirror may lag behind the promotion of the image. Only metadata that was signed after the machine
was installed proves that the image did not come from a more stable channel.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from services.lib.errors import StrakeError
from services.lib.release.version import BRANCHES, Version, parse_version
from services.update.errors import UpdateError
from services.update.settings.errors import UPDATE_CONF

_HINT = f"if that does not go away, set GROUP in {UPDATE_CONF}"


@dataclass(frozen=True, slots=True)
class FirstChannel:
    """A choice of channel.

    Attributes:
        as_of: when the metadata was signed, if a later promotion would change what is installed.
    """

    name: str
    as_of: datetime.datetime | None = None


def is_at_stake(chosen: str, running: Version, roles: Collection[str]) -> bool:
    """Return whether a channel has an update that a more stable channel might not want."""
    stabler = BRANCHES[BRANCHES.index(chosen) + 1 :]
    # A version's second number is 0, 1 or 2, for the channel that the release was built for.
    releases = (re.fullmatch(rf"{chosen}-(\d+\.[0-2]\.\d+)\.json", role) for role in roles)
    has_update = any(parse_version(match[1]) > running for match in releases if match)
    return has_update and any(f"{name}.json" in roles for name in stabler)


def choose_channel(
    default: str, running: Version, roles_at: Callable[[str], Collection[str]]
) -> str:
    """Return the channel to follow.

    Args:
        default: the image's channel. No less stable one is chosen.
        roles_at: returns the file names in the verified snapshot at a channel's server.

    Raises:
        StrakeError: the metadata does not decide it yet.
    """
    candidates = BRANCHES[BRANCHES.index(default) :][::-1]  # from the most stable to `default`
    unreachable: dict[str, StrakeError] = {}
    # Each channel may have its own server, and `server` is the name of that channel. A server's
    # snapshot is believed about its own channel and the more stable ones.
    for server in candidates:
        try:
            roles = roles_at(server)
        except StrakeError as error:
            unreachable[server] = error
            continue
        as_stable_as_server = candidates[: candidates.index(server) + 1]
        if name := _first_carrier(as_stable_as_server, running, roles, unreachable):
            return name
        # If no more stable channel has any release, the image cannot have been promoted.
        stabler = candidates[:-1]
        if not any(_has_releases(name, roles) for name in stabler):
            return default
    if unreachable:
        _, last_error = unreachable.popitem()
        raise last_error
    raise UpdateError(f"no channel has ever carried {running}, so none is chosen", _HINT)


def _first_carrier(
    channels: Sequence[str],
    running: Version,
    roles: Collection[str],
    unreachable: Mapping[str, StrakeError],
) -> str:
    """Return the first of the channels that has carried `running`, or "". Raises UpdateError."""
    for name in channels:
        if f"{name}-{running}.json" in roles:
            return name
        if name in unreachable and _has_releases(name, roles):  # This server may lag behind.
            message = f"{running} may be a release of {name}: {unreachable[name].message}"
            raise UpdateError(message, _HINT)
    return ""


def _has_releases(channel: str, roles: Collection[str]) -> bool:
    return any(re.match(rf"{channel}-\d", role) for role in roles)

"""Keep update.conf usable after a rollback to a release that cannot ask an update server.

Such a release refuses a SERVER that ends in /v1/update, takes GROUP as a channel, and ignores keys
that it does not know. It would never update again. So the *short form*, in which SERVER names an
update server or GROUP a group on it, is rewritten into the *long form*. That means the same to this
release: SERVER and GROUP name the repository and the channel, and UPDATE_SERVER and UPDATE_GROUP
name the update server and the group.

The last base (version of our sources) that cannot ask an update server is 2026-12-26.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from pathlib import Path

from services.lib import files
from services.lib.text import textfile
from services.update.settings import update_conf, urls
from services.update.settings.errors import UPDATE_CONF, SettingsError
from services.update.settings.host import SettingsHost
from services.update.settings.merge import group_is_not_a_channel
from services.update.settings.model import Settings

_COMMENT = "# The next two lines replace one that older releases cannot use."


def rewrite(settings: Settings, channel: str, host: SettingsHost | None = None) -> str:
    """Rewrite update.conf if it has the short form. Return a sentence for the owner, or ""."""
    host = host or SettingsHost()
    try:
        before = textfile.normalize(host.read(UPDATE_CONF) or "")
        after = "\n".join(long_form(before, settings, channel))
        if after == before:
            return ""
        path = Path(os.path.realpath(host.path(UPDATE_CONF)))
        files.write(path, after.encode(), mode=stat.S_IMODE(path.stat().st_mode))
    except (OSError, SettingsError) as error:
        return (
            f"older releases may not be able to update with {UPDATE_CONF}, which could not be"
            f" rewritten ({error}): name the update server in UPDATE_SERVER, and its repository"
            " in SERVER"
        )
    return f"{UPDATE_CONF} was rewritten in a form that older releases can use too"


def long_form(text: str, settings: Settings, channel: str) -> Iterator[str]:
    """Yield the lines of an update.conf with the same meaning, which older releases can use."""
    for line in text.split("\n"):
        key, value = next(iter(update_conf.parse(line).items()), ("", ""))
        if key == "SERVER" and urls.is_update_server(value):
            server = settings.update_server or value
            yield from (_COMMENT, f"SERVER={urls.repository_of(value)}", f"UPDATE_SERVER={server}")
        elif key == "GROUP" and value == settings.group and group_is_not_a_channel(settings):
            yield from (_COMMENT, f"GROUP={channel}", f'UPDATE_GROUP="{value}"')
        else:
            yield line

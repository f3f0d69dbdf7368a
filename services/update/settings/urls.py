"""The kinds of URL that SERVER may name: a web server, registry, directory or update server."""

from __future__ import annotations

import re
from urllib.parse import unquote, urlsplit

from services.lib.errors import StrakeError
from services.lib.oci import reference
from services.lib.omaha.paths import REPOSITORY_PATH, UPDATE_PATH
from services.update.settings.errors import UPDATE_CONF, SettingsError

_FOREIGN_HOSTS = ("public.update.core-os.net", "public.update.flatcar-linux.net")
"""The public update servers of CoreOS and Flatcar, which a migrated config may still name."""


def checked_server(server: str) -> str:
    """Validate a value of SERVER, and return the repository's URL. Raises SettingsError.

    The value may name an OCI registry, a directory as file://, or an HTTP server. For an update
    server's Omaha endpoint, the result is the repository that this server serves.
    """
    if not is_http_url(server) and reference.is_registry(server):
        try:
            return str(reference.parse(server))
        except StrakeError as error:
            raise SettingsError(f"SERVER={error.message}", error.hint) from error
    if local_directory(server):
        return server
    if not is_http_url(server):
        raise SettingsError(f"SERVER={server} is not a valid URL", "set SERVER=https://…")
    if urlsplit(server).hostname in _FOREIGN_HOSTS:
        raise SettingsError(
            f"SERVER={server} is the public Omaha server of another operating system",
            f"remove that line from {UPDATE_CONF}, or name your own repository or update server",
        )
    return repository_of(server) if is_update_server(server) else server.rstrip("/")


def is_update_server(url: str) -> bool:
    """Return whether a value of SERVER is the Omaha endpoint of an update server."""
    if not is_http_url(url):
        return False
    parts = urlsplit(url)
    return parts.path.rstrip("/").endswith(UPDATE_PATH) and parts.hostname not in _FOREIGN_HOSTS


def repository_of(update_server: str) -> str:
    """Return the URL at which an update server serves its repository."""
    parts = urlsplit(update_server)
    path = parts.path.rstrip("/").removesuffix(UPDATE_PATH) + REPOSITORY_PATH
    return parts._replace(path=path, query="", fragment="").geturl()


def local_directory(url: str) -> str:
    """Return the path in a file:// URL, or "" for any other text."""
    match = re.fullmatch(r"file://(?:localhost)?(/[^\0]*)", url)
    return unquote(match[1]) if match and "%00" not in url else ""


def is_http_url(text: str) -> bool:
    """Return whether `text` is an HTTP or HTTPS URL."""
    try:
        parts = urlsplit(text)
        valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        return False
    return valid and not re.search(r"\s", text)

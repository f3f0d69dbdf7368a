"""Download the source distributions of a release's Python packages, from pip's index.

The index is read as PEP 503 specifies. The project's Python lock has the hashes only of wheels. So
a source distribution is checked against the SHA-256 that the index gives for it.
"""

import configparser
import hashlib
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import cache, partial
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urljoin, urlsplit

from packaging.utils import InvalidSdistFilename, parse_sdist_filename
from packaging.version import Version

from release.errors import ReleaseError
from services.lib.http.client import Client, is_same_server
from services.lib.http.errors import HttpError
from services.lib.http.tls import client_context
from services.lib.proc import ProgramError, run
from services.lib.trust.file_names import is_file_name

_PRINT_DEFAULT_INDEX = "from pip._internal.models.index import PyPI; print(PyPI.simple_url)"
_MAX_PAGE_BYTES = 64 << 20
_MAX_FILE_BYTES = 256 << 20


class NoSdistError(ReleaseError):
    """The index does not supply the source distribution of a package."""


class _LinkParser(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.links: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if tag == "a" and (link := dict(attrs).get("href")):
            self.links.append(link)


def download(name: str, version: str, env: Mapping[str, str] = os.environ) -> tuple[str, bytes]:
    """Return the file name and the content of a package's source distribution.

    `name` must be normalized as in PEP 503. Raises NoSdistError.
    """
    if _pip_setting("no-index", env).lower() in ("1", "true", "yes", "on"):
        raise NoSdistError("pip is set to use no index")
    index = _pip_setting("index-url", env) or _default_index()
    client = Client(tls=partial(client_context, ca_file=_pip_setting("cert", env)))
    try:
        with client.open(f"{index.rstrip('/')}/{name}/", headers={"Accept": "text/html"}) as page:
            parser = _LinkParser()
            parser.feed(page.read_all(_MAX_PAGE_BYTES).decode(errors="replace"))
        for url in (urlsplit(urljoin(page.url, link)) for link in parser.links):
            file = unquote(url.path.rpartition("/")[2])
            if not _is_sdist(file, name, version):
                continue
            # The index's URL may contain user:password@, which the links on its pages may lack.
            # Send that login for a file on the same server, and never to another server.
            server = urlsplit(index) if is_same_server(index, url.geturl()) else url
            data = client.read(url._replace(netloc=server.netloc).geturl(), _MAX_FILE_BYTES)
            if url.fragment != f"sha256={hashlib.sha256(data).hexdigest()}":
                raise NoSdistError(f"the index gives no SHA-256 for {file}, or another one")
            return file, data
    except (HttpError, ValueError) as error:
        raise NoSdistError(f"pip's index cannot be read: {error}") from error
    raise NoSdistError("pip's index has no source distribution of this version")


@cache
def _default_index() -> str:
    """Return the URL of pip's default index.

    pip has no command that prints it, so this reads one of pip's internal modules. That is safe,
    because the project locks the version of pip.
    """
    try:
        return run([sys.executable, "-s", "-c", _PRINT_DEFAULT_INDEX]).text.strip()
    except ProgramError as error:
        raise NoSdistError(f"pip does not name its default index: {error.message}") from error


def _is_sdist(file: str, name: str, version: str) -> bool:
    try:
        return is_file_name(file) and parse_sdist_filename(file) == (name, Version(version))
    except InvalidSdistFilename:
        return False


def _pip_setting(name: str, env: Mapping[str, str]) -> str:
    """Return a setting of pip from its PIP_ variable, or else from pip.conf, or else ""."""
    if value := env.get(f"PIP_{name.upper().replace('-', '_')}"):
        return value
    home = Path(env.get("HOME", "/"))
    config = Path(env.get("XDG_CONFIG_HOME") or home / ".config")
    own = env.get("PIP_CONFIG_FILE")
    user_files = [Path(own)] if own else [home / ".pip/pip.conf", config / "pip/pip.conf"]
    parser = configparser.RawConfigParser()
    with suppress(configparser.Error, UnicodeError):
        parser.read(["/etc/xdg/pip/pip.conf", "/etc/pip.conf", *user_files], "utf-8")
    values = (parser.get(section, name, fallback="") for section in ("install", "global"))
    return next(filter(None, values), "")

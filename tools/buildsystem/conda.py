"""Download packages from conda-forge, which has the test programs that Debian lacks.

The channel's URL comes from the first of these that is set:

1. The user's settings for conda: `mirrored_channels` or `custom_channels` in a `.condarc`, the
   variable `CONDA_CHANNEL_ALIAS`, or `channel_alias` in a `.condarc`.
2. `mirrors` in pixi's config.
3. The default of rattler, the library behind conda's and pixi's clients.
"""

__lazy_modules__ = ["yaml"]  # `./strake doctor` may run before PyYAML is installed.

import functools
import hashlib
import io
import os
import pwd
import sys
import tarfile
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from services.lib.proc import run
from services.lib.text import textfile
from tools.buildsystem.cache import install_locked
from tools.debian import settings
from tools.debian.errors import MirrorError, PackageError
from tools.debian.transport import Transport
from tools.workspace import cache_dir, store_dir

CHANNEL = "conda-forge"
_CLIENT_LOCK = Path(__file__).resolve().parents[2] / "3rdparty/python/rattler.lock"
_PRINT_URL = f"""\
from rattler import Channel, Config
url = Channel("{CHANNEL}").base_url.rstrip("/")
mirrors = Config.load_from_default_locations("pixi").mirrors
urls = next((urls for origin, urls in mirrors.items() if origin.rstrip("/") == url), [])
print(next((mirror for mirror in urls if mirror.startswith("http")), url))
"""
_MAX_BYTES = 100 << 20
ACTIONLINT = "actionlint-1.7.12-h8bc977c_0"
"""A package that the tests of every change need, and so the one that `check_channel` downloads."""


def contents(package: str, sha256: str) -> tarfile.TarFile:
    """Download a package, and open its files. Raises DebianError, also if it has another hash."""
    data = _read(package)
    if hashlib.sha256(data).hexdigest() != sha256:
        raise PackageError(f"{_url(package)} does not match its pinned hash")
    with zipfile.ZipFile(io.BytesIO(data)) as outer:
        return tarfile.open(fileobj=io.BytesIO(outer.read(f"pkg-{package}.tar.zst")))


def check_channel() -> None:
    """Download a package that the tests use. Raises DebianError if that fails."""
    _read(ACTIONLINT)


def _read(package: str) -> bytes:
    return Transport(settings.network(store_dir(), os.environ)).read(_url(package), _MAX_BYTES)


def _url(package: str) -> str:
    channel = configured_url(os.environ) or _client_url()
    return f"{channel.rstrip('/')}/linux-64/{package}.conda"


def configured_url(env: Mapping[str, str]) -> str:
    """Return the channel's URL in the user's settings for conda, or "". Raises MirrorError."""
    condarc: dict[str, Any] = {}
    for path in _condarc_paths(env):
        if path.is_file():
            condarc |= _read_condarc(path)
    if mirrors := (condarc.get("mirrored_channels") or {}).get(CHANNEL):
        return str(mirrors[0])
    custom = (condarc.get("custom_channels") or {}).get(CHANNEL)
    server = custom or env.get("CONDA_CHANNEL_ALIAS") or condarc.get("channel_alias")
    return f"{str(server).rstrip('/')}/{CHANNEL}" if server else ""


def _condarc_paths(env: Mapping[str, str]) -> list[Path]:
    """Return conda's and mamba's config files. A later one takes precedence."""
    home = Path(env.get("HOME") or pwd.getpwuid(os.getuid()).pw_dir)
    config = Path(env.get("XDG_CONFIG_HOME") or home / ".config")
    directories = (Path("/etc/conda"), config / "conda", home / ".conda")
    paths = [directory / name for directory in directories for name in (".condarc", "condarc")]
    paths += (home / ".condarc", home / ".mambarc")
    return paths + [Path(env[name]) for name in ("CONDARC", "MAMBARC") if env.get(name)]


def _read_condarc(path: Path) -> dict[str, Any]:
    try:
        document = yaml.safe_load(textfile.read(path, MirrorError)) or {}
    except yaml.YAMLError as error:
        raise MirrorError(f"{path} is not valid YAML") from error
    if not isinstance(document, dict):
        raise MirrorError(f"{path} is not a mapping of settings")
    return document


@functools.cache
def _client_url() -> str:
    """Return the channel's URL from pixi's mirrors or rattler's default.

    rattler is installed into the cache on first use, and runs `_PRINT_URL` in a child process.
    """
    packages = install_locked(_CLIENT_LOCK, cache_dir() / "rattler", "conda's client library")
    env = {"PYTHONPATH": str(packages)}
    return run([sys.executable, "-s", "-c", _PRINT_URL], env=env, base=os.environ).text.strip()

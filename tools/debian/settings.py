"""Mirror, proxy and CA settings from the environment, the user's config and the store.

All three sources are converted to environment variable names: `STRAKE_MIRROR`,
`STRAKE_DEBIAN_MIRROR`, `http_proxy`, `https_proxy`, `all_proxy`, `no_proxy`, `SSL_CERT_FILE` and
`SSL_CERT_DIR`.

The user's `config.toml` has the keys `content` and `debian` in the table `[mirror]`. ./pants
records its own environment in the store's `mirror.json`, because sandboxed steps start with an
empty environment.

`STRAKE_DEBIAN_SNAPSHOT` has a file of its own beside `config.toml`. All checkouts of a user share
that config, and base 2027-01-04 refuses a key that it does not know.
"""

from __future__ import annotations

import json
import os
import pwd
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from services.lib.text import textfile, toml
from tools.debian import aptsources, source_order
from tools.debian.errors import MirrorError
from tools.debian.source_order import CONTENT, DEBIAN, OFF, SNAPSHOT

SNAPSHOT_FILE = "debian-snapshot"
RECORD = "mirror.json"
ETC_APT = Path("/etc/apt")


def layers(store: Path, env: Mapping[str, str]) -> list[tuple[str, Mapping[str, str]]]:
    """Return (name, settings) for each source, highest precedence first.

    Raises:
        MirrorError: a settings file exists but is malformed.
    """
    config = config_path(env)
    record = store / RECORD
    return [
        ("the environment", env),
        (str(config), _user(config)),
        (str(record), _recorded(record)),
    ]


def snapshot_archive(store: Path, env: Mapping[str, str]) -> str:
    """Return the setting for the snapshot archive: its URL, `OFF`, or "" for the default.

    The process's own variable and the account's file also count, so that a caller who passes other
    variables or another HOME does not turn the archive on. The record counts only in a build step,
    which has no HOME, because a test's nested build may have written it.

    Raises:
        MirrorError: the setting is malformed.
    """
    values = [(SNAPSHOT, env.get(SNAPSHOT)), (SNAPSHOT, os.environ.get(SNAPSHOT))]
    if "HOME" not in env:
        values.append((SNAPSHOT, _recorded(store / RECORD).get(SNAPSHOT)))
    for config in (config_path(env), config_path({})):
        if os.access(file := config.with_name(SNAPSHOT_FILE), os.R_OK):
            values.append((str(file), textfile.read(file, MirrorError).strip()))
    for origin, value in values:
        if not value:
            continue
        if value != OFF and not value.startswith(("http://", "https://")):
            raise MirrorError(f"{origin} is {value!r}", "set it to off, or to the archive's URL")
        return value.rstrip("/")
    return ""


@dataclass(frozen=True, slots=True)
class Network:
    """Network settings: proxies in the format of `services.lib.http.proxies`, and trusted CAs."""

    proxies: Mapping[str, str] | None = None
    cafile: str = ""
    capath: str = ""


def network(store: Path, env: Mapping[str, str], etc_apt: Path = ETC_APT) -> Network:
    """Return the proxy and CA settings from the environment, mirror.json or apt, in that order.

    apt supplies only proxies. A `no_proxy` value applies to proxies from its own source and from
    sources with lower precedence.

    Raises:
        MirrorError: mirror.json exists but is malformed.
    """
    recorded = _recorded(store / RECORD)
    file, folder = (
        env.get(name, "") or recorded.get(name, "") for name in ("SSL_CERT_FILE", "SSL_CERT_DIR")
    )
    proxies = source_order.proxies((env, recorded, aptsources.proxies(etc_apt)))
    return Network(proxies, file, folder)


def config_path(env: Mapping[str, str]) -> Path:
    """Return the path of the user's config file. HOME may be unset, as in a sandboxed step."""
    base = env.get("XDG_CONFIG_HOME", "")
    if base.startswith("/"):
        return Path(base) / "strake" / "config.toml"
    home = env.get("HOME", "")
    if not home.startswith("/"):
        try:
            home = pwd.getpwuid(os.getuid()).pw_dir
        except KeyError:
            home = "/nonexistent"
    return Path(home) / ".config" / "strake" / "config.toml"


def _user(path: Path) -> Mapping[str, str]:
    if not os.access(path, os.R_OK):
        return {}  # most users have no config file, and a sandboxed step may be unable to read it
    with toml.parse(textfile.read(path, MirrorError), str(path), MirrorError) as top:
        mirror = top.table("mirror", required=False)
        names = {"content": CONTENT, "debian": DEBIAN}
        return {name: mirror.string(key, toml.ANY, "") for key, name in names.items()}


def _recorded(path: Path) -> Mapping[str, str]:
    try:
        data = json.loads(path.read_text("utf-8"))
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        raise MirrorError(f"cannot read {path}: {error}", f"remove {path}") from error
    if not isinstance(data, dict):
        raise MirrorError(f"{path} is not an object", f"remove {path}")
    return {str(key): str(value) for key, value in data.items() if value}

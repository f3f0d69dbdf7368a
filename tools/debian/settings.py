"""The build's settings for mirrors, proxies and CA certificates.

They come from three places. The first has the highest precedence:

1. The environment.
2. The user's `config.toml`, which can name only mirrors.
3. The store's `mirror.json`, in which ./pants records its environment for the build steps. A step
   starts with an empty environment.

Whatever its origin, a setting has the name of its environment variable, such as `STRAKE_MIRROR`.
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

    The process's own variable counts too, so that a caller who passes another `env` does not turn
    the archive on.

    Raises:
        MirrorError: the setting is malformed, or is in a file that is no longer read.
    """
    value = env.get(SNAPSHOT) or os.environ.get(SNAPSHOT)
    is_build_step = "HOME" not in env
    # Only a build step takes this setting from mirror.json. For any other process, the file may
    # have been written by a build that a test has started.
    if not value and is_build_step:
        value = _recorded(store / RECORD).get(SNAPSHOT)
    if not value:
        _refuse_former_snapshot_file(env)
        return ""
    if value != OFF and not value.startswith(("http://", "https://")):
        raise MirrorError(f"{SNAPSHOT} is {value!r}", "set it to off, or to the archive's URL")
    return value.rstrip("/")


def _refuse_former_snapshot_file(env: Mapping[str, str]) -> None:
    """Stop a build that would otherwise use an archive that its user has turned off."""
    for config in (config_path(env), config_path({})):
        file = config.with_name("debian-snapshot")
        if os.access(file, os.R_OK):
            hint = f"set {SNAPSHOT} to its content, and delete it"
            raise MirrorError(f"{file} is no longer read", hint)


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

"""What a machine knows about the network. It is saved, so that it serves while etcd is away."""

from __future__ import annotations

import json
import os
from dataclasses import dataclass, replace
from ipaddress import IPv4Network
from pathlib import Path

from services.cluster.flannel import network_config
from services.cluster.flannel.network_config import ConfigError, NetworkConfig
from services.cluster.flannel.options import Options
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.runtime import locks


class StateError(StrakeError):
    """The saved state cannot be read."""


@dataclass(frozen=True, slots=True)
class Paths:
    """Where the files are. `root` is another directory in tests."""

    root: Path = Path("/")

    @property
    def saved(self) -> Path:
        return self.root / "var/lib/flannel"

    @property
    def run(self) -> Path:
        return self.root / "run/flannel"

    @property
    def state(self) -> Path:
        return self.saved / "state.json"

    @property
    def stopped(self) -> Path:
        """Written by flanneld.service when it is stopped, so that a boot restores nothing."""
        return self.saved / "stopped"

    @property
    def settled(self) -> Path:
        """Exists once this machine has acquired its lease since flanneld.service was started.

        From then on, the machine keeps its subnet even if a new config excludes it.
        """
        return self.run / "settled"

    @property
    def granted(self) -> Path:
        """Exists once a member has granted this worker the key of its lease, in this boot."""
        return self.run / "granted"

    @property
    def owner_lock(self) -> Path:
        """Held by the one process that may change the network."""
        return self.run / "owner.lock"


PATHS = Paths()


@dataclass(frozen=True, slots=True)
class State:
    """A machine's subnet, with the config and the options that it runs under."""

    options: Options
    config: NetworkConfig
    subnet: IPv4Network
    leases: tuple[tuple[str, bytes], ...] = ()
    """The names and values of all leases, the least recently written first."""


def save(state: State, paths: Paths) -> None:
    """Save a state. Only root can read it, because of WireGuard's PSK. Raises OSError."""
    # Latin-1 maps each byte to one character, so that any value from etcd can be stored as JSON.
    stored = {
        "options": replace(state.options, etcd_password="").to_json(),
        "config": state.config.source.decode("latin-1"),
        "subnet": str(state.subnet),
        "leases": [(name, value.decode("latin-1")) for name, value in state.leases],
    }
    write_if_changed(paths.state, json.dumps(stored), 0o600)


def load(paths: Paths) -> State | None:
    """Return the saved state, if there is one. Raises StateError."""
    try:
        stored = json.loads(paths.state.read_bytes())
        return State(
            Options.from_json(stored["options"]),
            network_config.parse(stored["config"].encode("latin-1")),
            IPv4Network(stored["subnet"]),
            tuple((name, value.encode("latin-1")) for name, value in stored["leases"]),
        )
    except FileNotFoundError:
        return None
    except (OSError, ValueError, KeyError, TypeError, AttributeError, ConfigError) as error:
        raise StateError(f"ignoring {paths.state}, which cannot be read: {error}") from error


def write_if_changed(path: Path, text: str, mode: int = 0o644) -> bool:
    """Write a file unless it has this content already. Return whether it was written.

    Raises OSError.
    """
    if path.exists() and path.read_bytes() == text.encode():
        return False
    path.parent.mkdir(parents=True, exist_ok=True)
    files.write(path, text.encode(), mode=mode)
    return True


def try_lock(path: Path) -> int | None:
    """Return a descriptor that holds a lock, or None if another holds it. Raises OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    if not locks.try_lock(descriptor):
        os.close(descriptor)
        return None
    return descriptor

"""A group of systems on one private network, independent of the backend that runs them."""

import socket
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass
from typing import Protocol

from services.lib.proc import Completed
from tools.lab.switch import Switch
from tools.vm.serial import Serial
from tools.vm.spec import Credential

_CONFIGURE_NETWORK = """\
set -e
cat >/etc/systemd/network/10-lab.network
networkctl reload
for file in /sys/class/net/*/address; do
  read -r found <$file
  [ "$found" != {mac} ] || port=$(basename "$(dirname "$file")")
done
/usr/lib/systemd/systemd-networkd-wait-online --ipv4 --interface="$port" --timeout=0
"""
"""A script that installs the .network file on its stdin, and waits for the interface's address."""
_NETWORK = """\
[Match]
MACAddress={mac}
[Network]
Address={address}/24
LinkLocalAddressing=no
"""


_NETWORK_CONFIG = """\
version: 2
ethernets:
  lab: {{match: {{macaddress: "{mac}"}}, addresses: [{address}/24]}}
  tap: {{match: {{name: lab0}}, addresses: [{address}/24]}}
"""
"""The network-config that accompanies user data.

`macaddress` matches the permanent MAC, which a container's TAP interface lacks. So a second entry
matches that interface by its name.
"""


class SystemHandle(Protocol):
    """A backend's handle for a running system."""

    @property
    def console(self) -> Serial:
        """The system's console."""

    def shell(self) -> int:
        """Run an interactive root shell on the user's terminal and return its exit status."""

    def reboot(self) -> None:
        """Reboot the system and wait until it accepts commands again. STATE is kept."""

    def run(
        self,
        command: str,
        *,
        stdin: bytes = b"",
        check: bool = True,
        timeout: float | None = None,
    ) -> Completed:
        """Run a shell command as root.

        Raises:
            ProgramFailed: `check` is set and the command failed.
            ProgramTimeout: it ran longer than `timeout` seconds.
        """


@dataclass(frozen=True, slots=True)
class SwitchPort:
    """A port of the lab's switch, and the system's MAC. Each datagram is one Ethernet frame."""

    sock: socket.socket
    mac: str


class Backend(Protocol):
    """A backend that starts systems, as containers or as virtual machines."""

    def start(
        self, name: str, port: SwitchPort, credentials: Sequence[Credential]
    ) -> AbstractContextManager[SystemHandle]:
        """Start a system and yield it when it has finished booting."""


@dataclass(frozen=True, slots=True)
class ByName:
    """A backend that chooses another backend by the system's name."""

    backends: Mapping[str, Backend]
    default: Backend

    def start(
        self, name: str, port: SwitchPort, credentials: Sequence[Credential]
    ) -> AbstractContextManager[SystemHandle]:
        """Start a system and yield it when it has finished booting."""
        return self.backends.get(name, self.default).start(name, port, credentials)


@dataclass(frozen=True, slots=True, eq=False)
class System:
    """A running system. `address` is its IP address on the lab's network."""

    name: str
    address: str
    handle: SystemHandle

    @property
    def console(self) -> Serial:
        """The system's console."""
        return self.handle.console

    def reboot(self) -> None:
        """Reboot the system and wait until it accepts commands again. STATE is kept."""
        self.handle.reboot()

    def run(
        self,
        command: str,
        *,
        stdin: bytes = b"",
        check: bool = True,
        timeout: float | None = None,
    ) -> Completed:
        """Run a shell command as root; see `SystemHandle.run`."""
        return self.handle.run(command, stdin=stdin, check=check, timeout=timeout)


class Lab:
    """A context manager for systems on an isolated network. It stops them all on exit."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._stack = ExitStack()
        self._switch = Switch()
        self._system_count = 0

    def __enter__(self) -> Lab:
        self._stack.enter_context(self._switch)
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def start(
        self,
        name: str,
        credentials: Sequence[Credential] = (),
        *,
        config: bytes | None = None,
        is_online_at_boot: bool = False,
    ) -> System:
        """Start a system, and return it when it has booted and has its IP address.

        `config` is its user data. If it is given, the hostname and the network config are passed
        along with it, so that they are available during provisioning. Without it, a system gets its
        address after the boot, unless `is_online_at_boot`.

        Raises:
            LabError, VmError: the system failed to boot.
        """
        self._system_count += 1
        if is_online_at_boot:
            index = self._system_count
            network = b64encode(_NETWORK.format(mac=_mac(index), address=_address(index)).encode())
            # In tmpfiles.d(5), `f+` writes a file, and `~` says that its content is in base64.
            line = b"f+~ /etc/systemd/network/10-lab.network - - - - " + network
            credentials = (*credentials, Credential("tmpfiles.extra", line))
        return self._start(self._system_count, name, credentials, config)

    def replace(self, old: System, name: str, *, config: bytes | None = None) -> System:
        """Like `start`, but the new system gets the IP address of one that is powered off."""
        self._system_count += 1
        return self._start(self._system_count, name, (), config, old.address)

    def start_all(
        self,
        names: Sequence[str],
        *,
        config: bytes | None = None,
        ready: Callable[[System], object] = lambda system: None,
    ) -> tuple[System, ...]:
        """Start several systems concurrently, since their services may wait for each other.

        `ready` is called for each system as soon as it is up.

        Raises:
            LabError, VmError: a system failed to boot.
        """
        # PR_SET_PDEATHSIG kills a child when its parent thread exits, so the pool's threads must
        # outlive the systems.
        pool = self._stack.enter_context(ThreadPoolExecutor(len(names) or 1))

        def start(index: int, name: str) -> System:
            system = self._start(index, name, (), config)
            ready(system)
            return system

        indexes = range(self._system_count + 1, self._system_count + len(names) + 1)
        self._system_count += len(names)
        return tuple(pool.map(start, indexes, names))

    def _start(
        self,
        index: int,
        name: str,
        credentials: Sequence[Credential],
        config: bytes | None,
        address: str = "",
    ) -> System:
        mac = _mac(index)
        address = address or _address(index)
        if config is not None:
            seed = {
                "user-data": config,
                "meta-data": f"local-hostname: {name}\n".encode(),
                "network-config": _NETWORK_CONFIG.format(mac=mac, address=address).encode(),
            }
            given = (Credential(f"strake.{file}", text) for file, text in seed.items())
            credentials = (*credentials, *given)
        with self._switch.add_port() as sock:
            running = self._stack.enter_context(
                self._backend.start(name, SwitchPort(sock, mac), credentials)
            )
        network = _NETWORK.format(mac=mac, address=address)
        running.run(_CONFIGURE_NETWORK.format(mac=mac), stdin=network.encode())
        return System(name, address, running)


def _mac(index: int) -> str:
    return f"52:54:00:6c:62:{index:02x}"


def _address(index: int) -> str:
    return f"10.77.0.{index}"

"""Compare TCP throughput over the container network with that over the same tunnel made by hand.

Both paths lead from a namespace on a bridge, through VXLAN, to a namespace on the other system.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from statistics import median

from tests.harness.measurements import Row, median_row
from tools.lab import System

_TARGET_PERCENT = 5
_CONTAINER = """\
set -e
until ip link show flannel.1 >/dev/null 2>&1; do sleep 1; done
tar -C / -c bin lib lib64 | podman import --quiet - localhost/bench >/dev/null
env -u INVOCATION_ID podman run --detach --replace --name bench --pids-limit=0 \
  --volume /usr:/usr:ro localhost/bench sleep infinity >/dev/null 2>&1
podman inspect --format '{{.NetworkSettings.SandboxKey}} {{.NetworkSettings.IPAddress}}' bench
"""
_BY_HAND = """\
set -e
mtu=$(cat /sys/class/net/flannel.1/mtu)
ip link add vxlan-bench mtu $mtu up type vxlan id 99 local {here} remote {there} dstport 4789
ip address add 192.168.99.{own}/24 dev vxlan-bench
ip route add 192.168.{other}.0/24 via 192.168.99.{other}
ip link add br-bench up type bridge
ip address add 192.168.{own}.1/24 dev br-bench
ip netns add bench
ip link add veth-bench mtu $mtu master br-bench up type veth peer name eth0 mtu $mtu netns bench
ip -netns bench address add 192.168.{own}.2/24 dev eth0
ip -netns bench link set eth0 up
ip -netns bench route add default via 192.168.{own}.1
"""
_CLEAN_UP = """\
systemctl stop 'bench-receiver-*'
podman rm --force --time 0 bench; podman rmi localhost/bench
ip netns delete bench; ip link delete br-bench; ip link delete vxlan-bench
"""
_RECEIVER = """\
import socket
server, buffer = socket.create_server(("", 5201)), bytearray(1 << 20)
while True:
    with server.accept()[0] as connection:
        while connection.recv_into(buffer):
            pass
"""
_SENDER = """\
import socket, sys, time
for attempt in range(100):
    try:
        connection = socket.create_connection((sys.argv[1], 5201), 60)
        break
    except OSError:
        time.sleep(0.2)
data, sent, began = bytes(1 << 16), 0, time.monotonic()
while time.monotonic() - began < float(sys.argv[2]):
    sent += connection.send(data)
connection.shutdown(socket.SHUT_WR)
connection.recv(1)  # The receiver closes the connection when it has everything.
print(8 * sent / (time.monotonic() - began) / 1e6)
"""


@dataclass(frozen=True, slots=True)
class _End:
    """A network namespace, and its address."""

    namespace: str
    address: str


def measure(
    sender: System,
    receiver: System,
    log: Callable[[str], object],
    *,
    rounds: int = 8,
    seconds: float = 3.0,
) -> Iterator[Row]:
    """Yield the results for two systems that run flanneld with the vxlan backend."""
    log(f"measuring the container network and a tunnel made by hand, {rounds} times each")
    with ExitStack() as stack:
        sources = stack.enter_context(_ends(sender, receiver, 1, 2))
        targets = stack.enter_context(_ends(receiver, sender, 2, 1))
        for index, target in enumerate(targets):
            command = f"ip netns exec {target.namespace} python3 -c '{_RECEIVER}'"
            receiver.run(f"systemd-run --quiet --collect --unit=bench-receiver-{index} {command}")
        rates: tuple[list[float], list[float]] = ([], [])
        for turn in range(rounds):
            for path in (0, 1) if turn % 2 else (1, 0):
                namespace = sources[path].namespace
                address = targets[path].address
                command = f"ip netns exec {namespace} python3 - {address} {seconds}"
                rates[path].append(float(sender.run(command, stdin=_SENDER.encode()).text))
    # Each pair ran under nearly the same load of the host.
    loss = [100 * (1 - overlay / by_hand) for overlay, by_hand in zip(*rates, strict=True)]
    note = "{:.0f} and {:.0f} Mbit/s".format(*map(median, rates))
    yield median_row(
        "overlay slower than a tunnel made by hand", loss, "%", note=note, target=_TARGET_PERCENT
    )


@contextmanager
def _ends(system: System, peer: System, own: int, other: int) -> Iterator[tuple[_End, _End]]:
    """Yield a system's end of the container network, and its end of the tunnel made by hand."""
    try:
        path, address = system.run(_CONTAINER).text.split()
        system.run(_BY_HAND.format(here=system.address, there=peer.address, own=own, other=other))
        yield _End(path.rpartition("/")[2], address), _End("bench", f"192.168.{own}.2")
    finally:
        system.run(_CLEAN_UP, check=False)

"""Measure what SELinux costs, for `./strake bench selinux`.

The same image boots in turn with SELinux and without it. Under emulation, a program runs many times
more slowly than on hardware, so each added time is also given as a share of the time without it.
"""

import statistics
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from tests.containers.isolation import without_selinux
from tests.harness.measurements import Row, median_row
from tests.harness.used_machine import TINY_IMAGE
from tools.vm import Image, Options, Programs, launched
from tools.vm.prompt import wait_login

_OPTIONS = Options(name="bench", memory=512, cpus=1, direct=True)
_SETTLE_S = 30
_TIMEOUT_S = 900
_SCRIPT = f"""
systemctl show -P FinishTimestampMonotonic
sync
echo 3 >/proc/sys/vm/drop_caches
sed -n 's/^MemAvailable: *\\(.*\\) kB/\\1/p' /proc/meminfo
{TINY_IMAGE} | podman import --quiet - localhost/tiny >/dev/null
for round in 1 2 3 4 5 6 7; do
    before=$(date +%s%N)
    podman run --rm --network=none localhost/tiny sh -c :
    echo $(($(date +%s%N) - before))
done
"""


@dataclass(frozen=True, slots=True)
class Sample:
    """The figures of one boot."""

    boot_s: float
    available_mib: float
    container_ms: float

    @classmethod
    def parse(cls, output: str) -> Sample:
        """Read the output of the guest's script."""
        boot_us, available_kib, *runs_ns = map(int, output.split())
        return cls(boot_us / 1e6, available_kib / 1024, statistics.median(runs_ns) / 1e6)


def rows(image: Image, programs: Programs, boots: int, log: Callable[[str], None]) -> list[Row]:
    """Boot the image `boots` times with SELinux and as often without it, and compare."""
    pairs = []
    for index in range(boots):
        log(f"boot: with and without SELinux, {index + 1} of {boots}")
        pairs.append((_sample(image, programs), _sample(without_selinux(image), programs)))
    return compare(pairs)


def compare(pairs: Sequence[tuple[Sample, Sample]]) -> list[Row]:
    """Return the median differences between boots with SELinux (first) and without it."""
    memory = [off.available_mib - on.available_mib for on, off in pairs]
    boot = [100 * (on.boot_s / off.boot_s - 1) for on, off in pairs]
    container = [on.container_ms - off.container_ms for on, off in pairs]
    plain = statistics.median(off.container_ms for _, off in pairs)
    percent = 100 * statistics.median(container) / plain
    share = f"{percent:.1f} % of {plain:.0f} ms; target 5 ms on hardware"
    return [
        median_row("idle memory added", memory, "MiB", target=2),
        median_row("boot time added", boot, "%", target=3),
        median_row("time added to a container's run", container, "ms", note=share),
    ]


def _sample(image: Image, programs: Programs) -> Sample:
    with launched(image, _OPTIONS, programs) as machine:
        wait_login(machine)
        machine.wait_ssh()
        machine.ssh("systemctl is-system-running --wait", timeout=_TIMEOUT_S)
        time.sleep(_SETTLE_S)
        result = machine.ssh("sudo sh -e", stdin=_SCRIPT.encode(), timeout=_TIMEOUT_S)
        return Sample.parse(result.text)

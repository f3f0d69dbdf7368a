"""Measure the image in a VM: its idle memory, and the cost of an update."""

import inspect
import json
import statistics
from collections.abc import Sequence
from itertools import chain
from pathlib import Path
from typing import Any

from release.signing.keys import KeyDirectory
from tests.bench.boot import IDLE_LIMIT_MIB, IDLE_TARGET_MIB, SLOT_LIMIT_MB, SLOT_TARGET_MB
from tests.bench.builds import BenchError
from tests.bench.updates import apply_probe, etcd_probe
from tests.bench.updates.deltas import MEMORY_LIMIT, MEMORY_TARGET, TIME_LIMIT, UNCHECKED_NOTE
from tests.harness.measurements import Row, median_row
from tests.harness.releases.derived import BootableRelease, adjacent_versions
from tests.harness.releases.repository import publish
from tests.harness.releases.serving import serve_repository
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, UpdateSetup, wait_booted
from tools.vm import Image, Options, Programs, VirtualMachine
from tools.vm.check import boot_check

P99_LIMIT = 1.5

_REAL_SYNCS = ("-set", "drive.disk0.cache.no-flush=off")
"""Test VMs ignore disk flushes by default, but etcd's write latency depends on them."""
_AS_AGENT = (
    "sudo systemd-run --quiet --pipe -p MemoryHigh=96M"
    " -p BindReadOnlyPaths=/:/run/strake/root:norbind"
    " -E PYTHONPATH=/usr/lib/strake/python"
)
_SLICES = {
    "in update.slice": ("update.slice", TIME_LIMIT),
    "unthrottled": ("system.slice", None),
}
"""The slices to measure in, with their time limits. Only update.slice, the agent's, has one."""
_SLOT = "/dev/disk/by-partlabel/ROOT-"
_UKI = "/var/tmp/uki"
_DELTA = "/var/tmp/delta"
_ROUNDS = 3


def idle(image: Path, programs: Programs, work: Path) -> list[Row]:
    """Measure the idle memory use and the root slot size of an image. Raises BenchError."""
    report = boot_check(image, Options(name="bench", memory=512), programs, base=work)
    if report.memory_used is None:
        raise BenchError(f"the image did not boot: {'; '.join(report.problems)}")
    name = "image: 512 MB minus available, idle"
    size = BootableRelease.load(image).slot.stat().st_size
    return [
        Row(name, report.memory_used, "MiB", IDLE_LIMIT_MIB, target=IDLE_TARGET_MIB),
        Row("image: root slot", size / 1e6, "MB", SLOT_LIMIT_MB, target=SLOT_TARGET_MB),
    ]


def updating(
    old: Path, new: Path, keys: KeyDirectory, root: bytes, programs: Programs, work: Path
) -> list[Row]:
    """Update a VM from one image to another while writing to its etcd."""
    before = BootableRelease.load(old)
    after = BootableRelease.load(new)
    if after.version <= before.version:
        after = after.derive(work, adjacent_versions(before.version)[0])
    repository = publish([before, after], keys, work)
    with serve_repository(repository.store.directory, root) as server:
        situation = UpdateSetup(Image.load(old), programs, work, server, qemu_args=_REAL_SYNCS)
        updates = [_update_under_etcd_load(situation) for _ in range(_ROUNDS)]
        with situation.machine(fresh=True) as machine:
            wait_booted(machine)
            delta_path = next(repository.store.directory.rglob("*.difference"))
            for place, file in ((_UKI, old / "strake.efi"), (_DELTA, delta_path)):
                machine.ssh(f"cat > {place} && sync", stdin=file.read_bytes())
            times = [row for setting in _SLICES for row in _measure_apply(machine, setting)]
    process, unit = (max(result[name] for result in updates) / 1024 for name in ("process", "unit"))
    cached = f"cgroup, including the page cache: {unit:.1f}"
    quiet = _p99("before an update", [result["before"] for result in updates])
    return [
        quiet,
        _p99(
            "during an update",
            [result["during"] for result in updates],
            round(P99_LIMIT * quiet.value, 1),
        ),
        Row("machine: agent's memory", process, "MiB", MEMORY_LIMIT, cached, target=MEMORY_TARGET),
        *times,
    ]


def _update_under_etcd_load(situation: UpdateSetup) -> Any:
    """Run `etcd_probe` on a fresh VM, and return its result."""
    with situation.machine(fresh=True) as machine:
        wait_booted(machine)
        machine.ssh("sudo systemctl stop update-engine.timer && sudo systemctl start etcd")
        script = inspect.getsource(etcd_probe).encode()
        return json.loads(
            machine.ssh("sudo python3 -", stdin=script, timeout=UPDATE_TIMEOUT_S).text
        )


def _measure_apply(machine: VirtualMachine, setting: str) -> list[Row]:
    """Time full and delta writes of the inactive slot, under the agent's memory limit."""
    script = inspect.getsource(apply_probe).encode()
    unit, time_ratio = _SLICES[setting]

    def seconds(mode: str) -> float:
        command = f"{_AS_AGENT} --slice={unit} python3 - {mode} {_SLOT}B"
        output = machine.ssh(command, stdin=script, timeout=UPDATE_TIMEOUT_S)
        return float(json.loads(output.text)[0])

    modes = (f"full {_SLOT}A {_UKI}", f"delta {_SLOT}A /run/strake/root {_UKI} {_DELTA}")
    rounds = [list(map(seconds, modes)) for _ in range(_ROUNDS)]
    writes, applies = zip(*rounds, strict=True)
    writing, applying = map(statistics.median, (writes, applies))
    limit = round(time_ratio * writing, 1) if time_ratio else None
    ratio_note = (
        f"{applying / writing:.2f} times the full write{'' if time_ratio else UNCHECKED_NOTE}"
    )
    return [
        median_row(f"machine, {setting}: time to write the full slot", writes, "s", note="synced"),
        median_row(f"machine, {setting}: time to apply", applies, "s", limit, ratio_note),
    ]


def _p99(when: str, rounds: Sequence[Sequence[float]], limit: float | None = None) -> Row:
    """Return the p99 over all rounds. In a single round, only ten writes would determine it."""
    seconds = list(chain.from_iterable(rounds))
    each = ", ".join(f"{_percentile(result, 99):.1f}" for result in rounds)
    note = (
        f"{len(seconds)} writes, median {_percentile(seconds, 50):.1f},"
        f" slowest {1e3 * max(seconds):.0f}; p99 of each machine: {each}"
    )
    return Row(f"machine: p99 of etcd {when}", _percentile(seconds, 99), "ms", limit, note)


def _percentile(seconds: Sequence[float], percent: int) -> float:
    """Return a percentile of the latencies, in milliseconds."""
    return 1e3 * statistics.quantiles(seconds, n=100, method="inclusive")[percent - 1]

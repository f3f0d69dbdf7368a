"""The command-line interface of the MVCC benchmark."""

__lazy_modules__ = ["services.etcd.client.testkit", "tests.bench.etcd.fill"]

import asyncio
import platform
import sys
import tempfile
from pathlib import Path

import click

from services.etcd.client.testkit import cluster
from services.lib.cli.exits import report_errors
from tests.bench.etcd.fill import fill
from tests.bench.mvcc.measurements import KEY, Measurement, StoreBenchmark, resident_mb


def format_row(measurement: Measurement) -> str:
    """Format a measurement as a table row."""
    best = "" if measurement.best is None else f"{measurement.best:10.2f}"
    return f"{measurement.name:44s} {measurement.median:10.2f} {best:>10s}  {measurement.unit}"


def measure_upstream(keys: int, size: int) -> Measurement:
    """Measure upstream etcd's memory use with the same data. Takes 30 s per million keys."""
    options = {"quota-backend-bytes": str(8 << 30)}
    with (
        tempfile.TemporaryDirectory() as directory,
        cluster(Path(directory), options=options) as members,
    ):
        process = members[0].process
        assert process is not None
        before = resident_mb(process.pid)
        asyncio.run(fill(members[0].endpoint, keys, size, KEY))
        return Measurement("memory of upstream etcd", resident_mb(process.pid) - before, None, "MB")


@click.command()
@click.option("--keys", default=1_000_000, help="Number of keys.", show_default=True)
@click.option("--size", default=256, help="Size of each value in bytes.", show_default=True)
@click.option(
    "--original",
    "with_upstream",
    is_flag=True,
    help="Also measure the memory use of upstream etcd.",
)
def main(keys: int, size: int, with_upstream: bool) -> None:
    """Benchmark the time and memory cost of the MVCC store's operations."""
    print(f"CPython {platform.python_version()}, {keys} keys, values of {size} bytes")
    print(f"{'':44s} {'median':>10s} {'best':>10s}")
    for measurement in StoreBenchmark(keys, size).run():
        print(format_row(measurement), flush=True)
    if with_upstream:
        print(format_row(measure_upstream(keys, size)))


if __name__ == "__main__":
    sys.exit(report_errors()(main)())

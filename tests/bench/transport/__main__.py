"""The command line of the transport benchmark."""

import multiprocessing
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import click

from services.lib.cli.exits import report_errors
from tests.bench.etcd.load import SHAPES, Sample, measure
from tests.bench.transport.servers import SERVERS
from tests.harness.programs import programs


def start(name: str, stack: ExitStack) -> tuple[str, int]:
    """Start a server process that `stack` terminates, and return its URL and PID."""
    context = multiprocessing.get_context("spawn")
    parent_end, child_end = context.Pipe()
    process = context.Process(target=SERVERS[name], args=(child_end,), daemon=True)
    process.start()
    stack.callback(process.terminate)
    return f"http://127.0.0.1:{parent_end.recv()}", process.pid or 0


@click.command()
@click.option("--seconds", default=2, help="Duration of each run, in seconds.")
@click.option("--rounds", default=3, help="Number of runs per server and stream count.")
@click.option(
    "--streams", "stream_counts", multiple=True, type=click.Choice([str(n) for n in SHAPES])
)
@click.option("--server", "names", multiple=True, type=click.Choice(list(SERVERS)))
def main(seconds: int, rounds: int, stream_counts: tuple[str, ...], names: tuple[str, ...]) -> None:
    """Compare the unary echo throughput of our gRPC server with that of other servers."""
    h2load = [str(programs("peers") / "h2load")]
    print("streams  server                 calls/s  ratio  CPU µs/c")
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        servers = {name: start(name, stack) for name in names or SERVERS}
        for streams in [int(n) for n in stream_counts] or SHAPES:
            samples: dict[str, list[Sample]] = {name: [] for name in servers}
            for _ in range(rounds):
                for name, (url, pid) in servers.items():
                    sample = measure(h2load, url, "put", streams, seconds, [pid], directory)
                    samples[name].append(sample)
            rates = {name: median(s.per_second for s in samples[name]) for name in servers}
            base = rates.get("grpc.aio")
            for name, rate in rates.items():
                ratio = f"{rate / base:6.1f}" if base else "     -"
                cpu = median(s.cpu_us for s in samples[name])
                print(f"{streams:7d}  {name:20s} {rate:10.0f} {ratio} {cpu:9.1f}", flush=True)


if __name__ == "__main__":
    sys.exit(report_errors()(main)())

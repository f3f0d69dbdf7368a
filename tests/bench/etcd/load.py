"""Load generation with h2load, and measurement of the servers' CPU time and memory."""

import os
import re
import urllib.error
import urllib.request
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.proc import run

SHAPES = {1: (1, 1), 16: (4, 4), 64: (8, 8), 256: (16, 16)}
"""The number of connections and of streams per connection, by total number of streams."""

_KEY = b"/bench/key-00000001"
_RANGE = b"\x0a" + bytes((len(_KEY),)) + _KEY
REQUESTS = {
    "put": ("/etcdserverpb.KV/Put", _RANGE + b"\x12\x80\x02" + b"v" * 256),
    "range": ("/etcdserverpb.KV/Range", _RANGE),
    "serializable range": ("/etcdserverpb.KV/Range", _RANGE + b"\x38\x01"),
}
"""The gRPC path and encoded message of each request type. Keys have 19 bytes, values 256."""

V2_READ, V2_WRITE = "v2 read", "v2 write"
"""The request types of the v2 API. They use HTTP/1.1, without pipelining."""
_V2_PATH = "/v2/keys/bench/v2-00000001"
_V2_FORM = b"value=" + b"v" * 256

_FINISHED = re.compile(r"finished in [\d.]+\w+, ([\d.]+) req/s")
_HANDLED_OK = re.compile(r'^grpc_server_handled_total\{.*grpc_code="OK".*\} (\S+)$', re.MULTILINE)
_DONE = re.compile(r"(\d+) succeeded, (\d+) failed, (\d+) errored")


class LoadError(StrakeError):
    """A benchmark run failed to produce a valid measurement."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One measurement: calls per second, and CPU microseconds per call summed over all servers."""

    per_second: float
    cpu_us: float


def cpu_seconds(pid: int) -> float:
    """Return the user and system CPU time of a process, in seconds."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def resident_bytes(pid: int) -> int:
    """Return the resident set size (VmRSS) of a process, in bytes."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) * 1024
    raise LoadError(f"process {pid} reports no VmRSS")


def serves_v2(url: str) -> bool:
    """Return whether a server has the v2 API, by writing the key that the v2 requests use."""
    try:
        urllib.request.urlopen(
            urllib.request.Request(url + _V2_PATH, _V2_FORM, method="PUT"), timeout=30
        ).close()
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise LoadError(f"a v2 write to {url} failed: {error}") from error
        return False
    return True


def measure(
    h2load: Sequence[str],
    url: str,
    kind: str,
    streams: int,
    seconds: int,
    pids: Iterable[int],
    directory: Path,
) -> Sample:
    """Run the `h2load` command against a server for `seconds`.

    The kind `mixed` sends puts on half of the streams and ranges on the other half.

    Raises:
        LoadError: a request failed, or none succeeded.
        ProgramError: h2load failed.
    """
    kinds = ["put", "range"] if kind == "mixed" else [kind]
    processes = list(pids)
    before = sum(map(cpu_seconds, processes))
    share = streams // len(kinds)
    with ThreadPoolExecutor(len(kinds)) as pool:
        runs = [
            pool.submit(_h2load, h2load, url, name, share, seconds, directory) for name in kinds
        ]
        results = [future.result() for future in runs]
    used = sum(map(cpu_seconds, processes)) - before
    calls = sum(count for _, count in results)
    return Sample(sum(rate for rate, _ in results), used / calls * 1e6)


def repeat_call(
    h2load: Sequence[str],
    url: str,
    call: tuple[str, bytes],
    streams: int,
    seconds: int,
    pids: Sequence[int],
    directory: Path,
) -> Sample:
    """Like `measure`, for any gRPC path and message.

    h2load does not read a call's status, so the server's own count of successes must confirm it.
    """
    arguments = _grpc_arguments(url, call, streams, directory / "call.bin")
    successes = _successes(url)
    before = sum(map(cpu_seconds, pids))
    rate, calls = _run_h2load(h2load, arguments, seconds)
    used = sum(map(cpu_seconds, pids)) - before
    successes = _successes(url) - successes
    if successes < calls:
        raise LoadError(f"only {successes} of {calls} calls of {call[0]} succeeded at {url}")
    return Sample(rate, used / calls * 1e6)


def _successes(url: str) -> int:
    with urllib.request.urlopen(f"{url}/metrics", timeout=60) as response:
        return sum(int(float(count)) for count in _HANDLED_OK.findall(response.read().decode()))


def _h2load(
    h2load: Sequence[str], url: str, kind: str, streams: int, seconds: int, directory: Path
) -> tuple[float, int]:
    body = directory / f"{kind.replace(' ', '-')}.bin"
    if kind in (V2_READ, V2_WRITE):
        return _run_h2load(h2load, _v2_arguments(url, kind, streams, body), seconds)
    return _run_h2load(h2load, _grpc_arguments(url, REQUESTS[kind], streams, body), seconds)


def _run_h2load(h2load: Sequence[str], arguments: Sequence[str], seconds: int) -> tuple[float, int]:
    """Run h2load once, and return the request rate and the number of successful requests."""
    text = run([*h2load, f"--duration={seconds}", *arguments], timeout=seconds + 120).text
    rate = _FINISHED.search(text)
    done = _DONE.search(text)
    if rate is None or done is None or int(done[1]) == 0 or int(done[2]) + int(done[3]):
        raise LoadError(f"requests to {arguments[-1]} failed", text[-300:])
    return float(rate[1]), int(done[1])


def _grpc_arguments(url: str, call: tuple[str, bytes], streams: int, body: Path) -> list[str]:
    """Write a gRPC request's body, and return h2load's arguments for it."""
    path, message = call
    body.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    connections, each = SHAPES.get(streams, (max(1, streams // 8), min(streams, 8)))
    return [
        f"--clients={connections}",
        f"--max-concurrent-streams={each}",
        f"--data={body}",
        "--header=content-type: application/grpc",
        "--header=te: trailers",
        url + path,
    ]


def _v2_arguments(url: str, kind: str, connections: int, body: Path) -> list[str]:
    """Write a v2 request's body, if it has one, and return h2load's arguments for it."""
    arguments = ["--h1", f"--clients={connections}", url + _V2_PATH]
    if kind == V2_READ:
        return arguments
    body.write_bytes(_V2_FORM)
    form = "--header=content-type: application/x-www-form-urlencoded"
    return ["--header=:method: PUT", form, f"--data={body}", *arguments]

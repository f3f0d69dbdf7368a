"""A mutation fuzzer for the server: `python -m services.lib.transport.fuzz --seconds 60`.

The fuzzer mutates corpus inputs and feeds them to an HTTP/2 connection or an HTTP/1.1 parser. For
any input, no exception may escape, the output must consist of complete frames, no counter may be
negative, and no buffers may remain after the connection closes. An input whose response has a new
feature, such as a frame type or an error message, is added to the corpus. `fuzz_test.py` replays
the corpus.
"""

from __future__ import annotations

import argparse
import hashlib
import random
import re
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from services.lib.transport import frames
from services.lib.transport.errors import HttpError
from services.lib.transport.http1 import Parser
from services.lib.transport.limits import Limits
from services.lib.transport.testkit import FakeClient, Frame

CORPUS = Path(__file__).parent / "corpus"
LIMITS = Limits(
    streams=8,
    resets=20,
    control_frames=40,
    header_list=2000,
    continuations=4,
    message=20_000,
    connection_window=200_000,
    inbound_grants=30_000,
    inbound_buffer=80_000,
    outbound_queue=40_000,
    outbound_cap=60_000,
)
_MAX_INPUT = 1024
_NUMBER = re.compile(rb"[0-9]+")
Features = frozenset[str]


def run_h2(data: bytes) -> Features:
    """Feed `data` to an HTTP/2 connection, and return the features of its output.

    Raises:
        AssertionError: an invariant was violated.
    """
    client = FakeClient(LIMITS, send_preface=False)
    half = len(data) // 2
    output = client.send(data[:half]) + client.send(data[half:])
    connection = client.connection
    assert connection.sender.queued >= 0
    assert connection.windows.buffered >= 0
    assert len(connection.sender.streams) <= LIMITS.streams
    assert not (connection.closed and connection.sender.streams)
    connection.abort()
    assert connection.windows.buffered == connection.sender.queued == 0
    return frozenset(_features(output))


def _features(output: Iterable[Frame]) -> Iterator[str]:
    """Yield the frame types, error codes and error messages in `output`."""
    for frame in output:
        if frame.kind == frames.GOAWAY:
            code_and_message = frame.payload[4:]  # After the last stream ID.
            yield f"goaway {_NUMBER.sub(b'', code_and_message)!r}"
        elif frame.kind == frames.RST_STREAM:
            yield f"reset {frame.code}"
        elif frame.kind in (frames.HEADERS, frames.WINDOW_UPDATE):
            yield f"{frame.kind} {frame.flags} {bool(frame.sid)}"


def run_http1(data: bytes) -> Features:
    """Feed `data` to an HTTP/1.1 parser, and return the features of the result."""
    parser = Parser(LIMITS)
    features: set[str] = set()
    half = len(data) // 2
    try:
        for piece in (data[:half], data[half:]):
            parser.feed(piece)
            while True:
                if parser.in_body:
                    parser.read_body()
                    features.add(f"in body {parser.in_body}")
                if parser.in_body or (head := parser.read_head()) is None:
                    break
                features.add(f"{head.fields.keep_alive} {head.fields.expects_continue}")
    except HttpError as error:
        features.add(f"{error.status} {error.message}")
    return frozenset(features)


TARGETS: dict[str, Callable[[bytes], Features]] = {"h2": run_h2, "http1": run_http1}


def mutate(data: bytes, others: list[bytes], rng: random.Random) -> bytes:
    """Apply one mutation: replace, delete, repeat or splice bytes, or append a random frame."""
    start = rng.randrange(len(data) + 1)
    end = min(len(data), start + rng.randrange(1, 40))
    choice = rng.randrange(6)
    if choice == 0 and start < len(data):  # Replace a byte.
        return data[:start] + bytes((rng.randrange(256),)) + data[start + 1 :]
    if choice == 1:  # Delete.
        return data[:start] + data[end:]
    if choice == 2:  # Repeat.
        return data[:end] + data[start:end] * rng.randrange(1, 8) + data[end:]
    if choice == 3:  # Splice.
        other = rng.choice(others)
        return data[:start] + other[rng.randrange(len(other) + 1) :]
    if choice == 4:  # Append a random frame.
        payload = rng.randbytes(rng.choice((0, 1, 4, 5, 6, 8, 20)))
        kind = rng.randrange(11)
        flags = rng.choice((0, 1, 4, 5, 8, 13, 37))
        return data + frames.frame(kind, flags, rng.randrange(8), payload)
    # Append another input, without its preface and the header of its first frame.
    return data + rng.choice(others)[len(frames.PREFACE) + frames.FRAME_HEADER.size :]


def fuzz(name: str, seconds: float, seed: int) -> int:
    """Fuzz one target for `seconds`, and return the number of inputs added to its corpus."""
    directory = CORPUS / name
    run = TARGETS[name]
    inputs = [path.read_bytes() for path in sorted(directory.iterdir())]
    seen = {feature for data in inputs for feature in run(data)}
    rng = random.Random(seed)
    added = 0
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        data = rng.choice(inputs)
        for _ in range(rng.randrange(1, 5)):
            data = mutate(data, inputs, rng)[:_MAX_INPUT]
        features = run(data)
        if not features <= seen:
            seen |= features
            inputs.append(data)
            added += 1
            (directory / hashlib.sha256(data).hexdigest()[:16]).write_bytes(data)
    return added


def main() -> None:
    """Fuzz each target in turn."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seconds", type=float, default=30.0, help="time to fuzz each target")
    parser.add_argument("--seed", type=int, default=0)
    arguments = parser.parse_args()
    for name in TARGETS:
        print(f"{name}: {fuzz(name, arguments.seconds, arguments.seed)} new inputs")


if __name__ == "__main__":
    main()

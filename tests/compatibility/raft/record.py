"""Record traces of our Raft implementation: `python -m tests.compatibility.raft.record [DIR]`.

Each trace is a seeded random sequence of cluster commands with their output. The traces are checked
in under `traces/`, so that tests detect any change in behaviour. After an intended change, record
them again.
"""

from __future__ import annotations

import random
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.compatibility.raft import commands
from tests.compatibility.raft.cluster import Cluster
from tests.compatibility.raft.datadriven import parse

TRACES_DIR = Path(__file__).parent / "traces"


@dataclass(frozen=True, slots=True)
class Walk:
    """A random walk: the cluster setup, the seed and the number of random commands."""

    name: str
    members: str
    """The arguments of `add-nodes`."""
    seed: int
    steps: int = 40


WALKS = (
    Walk("alone", "1 voters=(1) index=2", 1, 16),
    Walk("three", "3 voters=(1,2,3) index=2", 2),
    Walk("pre-vote", "3 voters=(1,2,3) index=2 prevote=true checkquorum=true", 3),
    Walk("async-storage-writes", "3 voters=(1,2,3) index=2 async-storage-writes=true", 4, 12),
    Walk("learner", "3 voters=(1,2) learners=(3) index=2", 5),
    Walk("five", "5 voters=(1,2,3,4,5) index=2", 6, 20),
    Walk("flow-control", "3 voters=(1,2,3) index=2 inflight=2 max-size-per-msg=24", 7, 20),
)


def steps(walk: Walk, rng: random.Random) -> Iterator[str]:
    """Yield the commands of a random walk."""
    count = int(walk.members.split()[0])
    yield f"add-nodes {walk.members}"
    yield "campaign 1"
    yield "stabilize"
    for number in range(walk.steps):
        one = rng.randint(1, count)
        other = rng.randint(1, count)
        yield rng.choice(
            (
                f"propose {one} data{number}",
                f"propose {one} data{number}",
                f"process-ready {one}",
                f"deliver-msgs {one}",
                f"deliver-msgs drop=({one})",
                f"tick-heartbeat {one}",
                f"tick-election {one}",
                f"campaign {one}",
                f"transfer-leadership from={one} to={other}",
                f"report-unreachable {one} {other}",
                f"propose-conf-change {one}\n{rng.choice('vl')}{other}",
                "stabilize",
                "raft-state",
            )
        )
    yield "stabilize"
    yield "raft-state"
    for member in range(1, count + 1):
        yield f"raft-log {member}"


def record(walk: Walk) -> str:
    """Run a random walk and return its trace."""
    cluster = Cluster()
    parts = ["# Made by tests/compatibility/raft/record.py."]
    for command in steps(walk, random.Random(walk.seed)):
        (case,) = parse(f"{command}\n----\n")
        parts.append(f"{command}\n----\n{commands.execute(cluster, case)}")
    return "\n\n".join(parts) + "\n"


def main(arguments: Sequence[str]) -> int:
    """Write all traces to the given directory, or to `traces/` by default."""
    directory = Path(*arguments) if arguments else TRACES_DIR
    directory.mkdir(parents=True, exist_ok=True)
    for walk in WALKS:
        (directory / f"{walk.name}.txt").write_text(record(walk))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

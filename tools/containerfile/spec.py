"""The description of a `container_image` target, which the Pants plugin writes as JSON."""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text import textfile
from tools.containerfile import plan, syntax
from tools.containerfile.errors import ContainerfileError

Log = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Spec:
    """A build. Paths are relative to the current directory.

    Attributes:
        name: the target's address.
        context: the directory of the build context.
        containerfile: the path of the Containerfile in the context.
        origin: the context's path in the source tree, for messages.
        inputs: the directories of the dependencies, by name.
        executables: the executable files in these directories. Their modes on disk are unreliable.
        system: whether the result is a layer for the root slot instead of an image.
    """

    name: str
    context: str
    containerfile: str
    origin: str
    tag: str
    out: str
    stage: str = ""
    build_args: Mapping[str, str] = field(default_factory=dict)
    inputs: Mapping[str, str] = field(default_factory=dict)
    executables: Sequence[str] = ()
    system: bool = False

    @property
    def shown(self) -> str:
        """The Containerfile's path in the source tree."""
        return str(Path(self.origin, self.containerfile))

    def plan(self) -> plan.ContainerfilePlan:
        """Read the Containerfile. Raises ContainerfileError."""
        text = textfile.decode(
            Path(self.context, self.containerfile).read_bytes(), self.shown, ContainerfileError
        )
        return plan.plan(syntax.parse(text, self.shown), self.build_args, self.shown)


def main(program: Callable[[Spec, Path, Log], None]) -> None:
    """Run a program with the spec and the store of the command line, like the driver of a step."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--store", type=Path, required=True, help="the package and tools store")
    parser.add_argument("--spec", type=Path, required=True, help="the target's spec (JSON)")
    options = parser.parse_args()
    spec = Spec(**json.loads(options.spec.read_text()))
    logs = options.store / "log"
    logs.mkdir(parents=True, exist_ok=True)
    log_name = spec.name.replace("/", ".").replace(":", "-")
    with (logs / f"{log_name}.log").open("w", buffering=1) as file:

        def log(line: str) -> None:
            print(line, flush=True)
            file.write(f"{time.time():.2f} {line}\n")

        try:
            program(spec, options.store.resolve(), log)
        except StrakeError as error:
            sys.exit(error.render())
        except OSError as error:
            sys.exit(f"error: {error.filename or spec.name}: {error.strerror}")

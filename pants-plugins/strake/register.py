"""Entry point of the `strake` backend, which pants.toml enables."""

from __future__ import annotations

from collections.abc import Iterable

from pants.engine.rules import Rule
from pants.engine.target import Target
from pants.engine.unions import UnionRule

from strake import (
    compiled,
    container,
    packages,
    protobuf,
    ruff_format,
    script_lint,
    step,
    suite_inputs,
    wheels,
)
from strake.container_target import ContainerImage
from strake.optional_files import OptionalFiles
from strake.target_types import StrakeStep


def target_types() -> Iterable[type[Target]]:
    return [
        compiled.CompiledModules,
        packages.DebianPackages,
        ContainerImage,
        OptionalFiles,
        StrakeStep,
        suite_inputs.SourceTree,
        suite_inputs.TestSuites,
        *protobuf.target_types(),
    ]


def rules() -> Iterable[Rule | UnionRule]:
    return [
        *compiled.rules(),
        *container.rules(),
        *packages.rules(),
        *step.rules(),
        *suite_inputs.rules(),
        *protobuf.rules(),
        *ruff_format.rules(),
        *script_lint.rules(),
        *wheels.rules(),
    ]

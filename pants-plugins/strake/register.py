"""Entry point of the `strake` backend, which pants.toml enables.

It includes `pants.backend.python`, because `pytest_venv` replaces one of that backend's rules.
"""

from __future__ import annotations

from collections.abc import Iterable

from pants.backend.python import register as python_backend
from pants.engine.rules import Rule
from pants.engine.target import Target
from pants.engine.unions import UnionRule

from strake import (
    brands,
    compiled,
    container,
    packages,
    protobuf,
    pytest_venv,
    ruff,
    script_lint,
    step,
    suite_inputs,
    wheels,
)
from strake.container_target import ContainerImage
from strake.optional_files import OptionalFiles
from strake.target_types import StrakeStep

build_file_aliases = python_backend.build_file_aliases


def target_types() -> Iterable[type[Target]]:
    return [
        *python_backend.target_types(),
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
        *pytest_venv.replace_in(python_backend.rules()),
        *brands.rules(),
        *compiled.rules(),
        *container.rules(),
        *packages.rules(),
        *step.rules(),
        *suite_inputs.rules(),
        *protobuf.rules(),
        *ruff.rules(),
        *script_lint.rules(),
        *wheels.rules(),
    ]

"""Entry point of the `strake` backend, which pants.toml enables.

It includes Pants' backends for Python and mypy, because it replaces some of their rules.
"""

from __future__ import annotations

from collections.abc import Iterable

from pants.backend.python import register as python_backend
from pants.backend.python.typecheck.mypy import register as mypy_backend
from pants.engine.rules import Rule
from pants.engine.target import Target
from pants.engine.unions import UnionRule

from strake import (
    brands,
    compiled,
    container,
    packages,
    protobuf,
    pytest_batches,
    pytest_venv,
    ruff,
    script_lint,
    step,
    suite_inputs,
    type_check,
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
    replaced = (*pytest_batches.REPLACED, *pytest_venv.REPLACED, *type_check.REPLACED)
    backends = (*python_backend.rules(), *mypy_backend.rules())
    return [
        *(item for item in backends if getattr(item, "func", None) not in replaced),
        *pytest_batches.rules(),
        *pytest_venv.rules(),
        *type_check.rules(),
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

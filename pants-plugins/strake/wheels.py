"""Rules that unpack locked wheels: a step's `payload_wheels` and `site_packages`, and protoc."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from pants.backend.python.subsystems.repos import PythonRepos
from pants.backend.python.subsystems.setup import PythonSetup
from pants.backend.python.target_types import PexLayout
from pants.backend.python.util_rules import pex
from pants.backend.python.util_rules.interpreter_constraints import InterpreterConstraints
from pants.backend.python.util_rules.pex import Pex, PexRequest
from pants.backend.python.util_rules.pex_requirements import (
    EntireLockfile,
    Lockfile,
    PexRequirements,
    Resolve,
)
from pants.core.util_rules.subprocess_environment import SubprocessEnvironmentVars
from pants.engine.fs import (
    EMPTY_DIGEST,
    CreateDigest,
    Digest,
    DigestContents,
    DigestSubset,
    FileContent,
    MergeDigests,
    PathGlobs,
    RemovePrefix,
    Snapshot,
)
from pants.engine.process import Process, ProcessResult
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.unions import UnionRule
from pants.util.logging import LogLevel

from strake import layout

_UNPACK = "build-support/unpack_wheels.py"
_PIP_PYTHON = f"{layout.STORE}/pants-venv/bin/python"
"""`./pants` links its own virtual environment into the store."""
_PINS = "pins.txt"
_PEX = "wheels.pex"
_SHIPPED = ("**/*.py", "**/*.abi3.so", "*.dist-info/**")
"""The files of a payload wheel: its modules, and its metadata for the notices."""
_DEPTH = 3
"""The number of path components of a wheel's directory: wheels.pex/.deps/NAME.whl."""


@dataclass(frozen=True)
class WheelSourcesRequest:
    """Names of packages in the lock of the default resolve, and optionally their CPU."""

    names: tuple[str, ...]
    machine: str | None = None


@dataclass(frozen=True)
class WheelSources:
    """The modules of the requested packages and their dependencies, at their import paths."""

    digest: Digest


@dataclass(frozen=True)
class SitePackagesRequest:
    """The name of a resolve, and the CPython version and CPU to install it for.

    Without a resolve, there are no packages. Without `machine`, they are for the host. `names`
    selects some of the packages.
    """

    resolve: str | None
    python: str
    machine: str = ""
    names: tuple[str, ...] = ()


@dataclass(frozen=True)
class SitePackages:
    """The packages of a resolve, at their import paths."""

    digest: Digest


@dataclass(frozen=True)
class MergeWheels:
    """The files that match `globs` in each wheel of a loose PEX, merged into one directory."""

    pex: Digest
    globs: tuple[str, ...]


@rule(desc="Unpack Python packages for a step", level=LogLevel.DEBUG)
async def unpack_wheels(request: WheelSourcesRequest, python: PythonSetup) -> WheelSources:
    if not request.names:
        return WheelSources(EMPTY_DIGEST)
    if request.machine:
        site = await Get(
            SitePackages,
            SitePackagesRequest(python.default_resolve, "3.15", request.machine, request.names),
        )
        return WheelSources(await Get(Digest, DigestSubset(site.digest, PathGlobs(_SHIPPED))))
    # Only PEX finds the dependencies of the named packages.
    interpreters = InterpreterConstraints(python.interpreter_constraints)
    lock = await Get(Lockfile, Resolve(python.default_resolve, use_entire_lockfile=True))
    everything = await Get(
        Pex,
        PexRequest(
            output_filename="lock.pex",
            internal_only=False,
            layout=PexLayout.PACKED,
            requirements=EntireLockfile(lock),
            interpreter_constraints=interpreters,
            description="Fetch the locked Python packages",
        ),
    )
    unpacked = await Get(
        Pex,
        PexRequest(
            output_filename=_PEX,
            internal_only=False,
            layout=PexLayout.LOOSE,
            requirements=PexRequirements(request.names, from_superset=everything),
            interpreter_constraints=interpreters,
            description=f"Unpack {', '.join(request.names)}",
        ),
    )
    return WheelSources(await Get(Digest, MergeWheels(unpacked.digest, _SHIPPED)))


@rule(desc="Install Python packages for a step", level=LogLevel.DEBUG)
async def install_resolve(
    request: SitePackagesRequest,
    python: PythonSetup,
    repos: PythonRepos,
    environment: SubprocessEnvironmentVars,
) -> SitePackages:
    if request.resolve is None:
        return SitePackages(EMPTY_DIGEST)
    if request.resolve not in python.resolves:
        raise layout.LayoutError(f"[python].resolves has no lock named {request.resolve!r}")
    (lock,), program = await MultiGet(
        Get(DigestContents, PathGlobs([python.resolves[request.resolve]])),
        Get(Digest, PathGlobs([_UNPACK])),
    )
    pins = lock.content.decode()
    if request.names:
        pins = layout.pins(pins, request.names)
    listed = await Get(Digest, CreateDigest([FileContent(_PINS, pins.encode())]))
    target = (request.python, request.machine)
    result = await Get(
        ProcessResult,
        Process(
            argv=(_PIP_PYTHON, "-I", _UNPACK, _PINS, layout.OUT, *target, *_pip_options(repos)),
            env=environment.vars,
            input_digest=await Get(Digest, MergeDigests([program, listed])),
            # `./pants` writes the user's pip settings into the second.
            append_only_caches={"strake": layout.STORE, "pex_root": ".cache/pex_root"},
            output_directories=(layout.OUT,),
            description=f"Fetch {', '.join(request.names) or request.resolve}",
            level=LogLevel.INFO,
        ),
    )
    return SitePackages(await Get(Digest, RemovePrefix(result.output_digest, layout.OUT)))


def _pip_options(repos: PythonRepos) -> list[str]:
    """Return the options for `[python-repos]`. Its default must not override pip.conf."""
    options = [f"--find-links={url}" for url in repos.find_links]
    if not repos.indexes:
        return [*options, "--no-index"]
    first, *others = repos.indexes
    if first != PythonRepos.pypi_index:
        options.append(f"--index-url={first}")
    return [*options, *(f"--extra-index-url={url}" for url in others)]


@rule
async def merge_wheels(request: MergeWheels) -> Digest:
    globs = PathGlobs(f"{_PEX}/.deps/*/{glob}" for glob in request.globs)
    found = await Get(Snapshot, DigestSubset(request.pex, globs))
    wheels = sorted({"/".join(path.split("/")[:_DEPTH]) for path in found.files})
    parts = await MultiGet(
        Get(Digest, DigestSubset(found.digest, PathGlobs([f"{wheel}/**"]))) for wheel in wheels
    )
    trees = await MultiGet(
        Get(Digest, RemovePrefix(part, wheel)) for part, wheel in zip(parts, wheels)
    )
    return await Get(Digest, MergeDigests(trees))


def rules() -> Iterable[Rule | UnionRule]:
    return [*collect_rules(), *pex.rules()]

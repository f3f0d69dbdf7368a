"""Rules that unpack third-party wheels for a step's `payload_wheels` and `site_packages`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from pants.backend.python.subsystems.setup import PythonSetup
from pants.backend.python.target_types import PexLayout
from pants.backend.python.util_rules import pex
from pants.backend.python.util_rules.interpreter_constraints import InterpreterConstraints
from pants.backend.python.util_rules.pex import Pex, PexPlatforms, PexRequest
from pants.backend.python.util_rules.pex_requirements import (
    EntireLockfile,
    Lockfile,
    PexRequirements,
    Resolve,
)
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
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.unions import UnionRule
from pants.util.logging import LogLevel

from strake import layout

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
    """The name of a resolve, and the CPython version to install it for."""

    resolve: str
    python: str


@dataclass(frozen=True)
class SitePackages:
    """All packages of a resolve, as pip would install them."""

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
    interpreters = InterpreterConstraints(python.interpreter_constraints)
    lock = await Get(Lockfile, Resolve(python.default_resolve, use_entire_lockfile=True))
    if request.machine:
        (locked,) = await Get(DigestContents, PathGlobs([lock.url]))
        pins = FileContent(_PINS, layout.pins(locked.content.decode(), request.names).encode())
        listed = await Get(
            Pex,
            PexRequest(
                output_filename=_PEX,
                internal_only=False,
                layout=PexLayout.LOOSE,
                platforms=PexPlatforms([f"linux_{request.machine}-cp-3.11-cp311"]),
                additional_inputs=await Get(Digest, CreateDigest([pins])),
                additional_args=("--requirement", _PINS, "--no-transitive"),
                description=f"Fetch {', '.join(request.names)} for {request.machine}",
            ),
        )
        return WheelSources(await Get(Digest, MergeWheels(listed.digest, _SHIPPED)))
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
async def install_resolve(request: SitePackagesRequest) -> SitePackages:
    lock = await Get(Lockfile, Resolve(request.resolve, use_entire_lockfile=True))
    version = request.python.replace(".", "")
    unpacked = await Get(
        Pex,
        PexRequest(
            output_filename=_PEX,
            internal_only=False,
            layout=PexLayout.LOOSE,
            requirements=EntireLockfile(lock),
            platforms=PexPlatforms([f"linux_x86_64-cp-{request.python}-cp{version}"]),
            description=f"Fetch {request.resolve} for Python {request.python}",
        ),
    )
    # Names that start with a dot are PEX's own, and every wheel has them.
    return SitePackages(await Get(Digest, MergeWheels(unpacked.digest, ("[!.]*", "[!.]*/**"))))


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

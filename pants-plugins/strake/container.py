"""Rules for `container_image`: download the pinned base images, then build without a network.

The build is not a `strake_step`, because RUN needs namespaces, which a step cannot create.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from dataclasses import dataclass

from pants.core.goals.package import (
    BuiltPackage,
    BuiltPackageArtifact,
    OutputPathField,
    PackageFieldSet,
)
from pants.engine.addresses import Address, Addresses
from pants.engine.env_vars import EnvironmentVars, EnvironmentVarsRequest
from pants.engine.fs import (
    AddPrefix,
    CreateDigest,
    Digest,
    DigestContents,
    DigestEntries,
    DigestSubset,
    FileContent,
    FileEntry,
    MergeDigests,
    PathGlobs,
    RemovePrefix,
    Snapshot,
)
from pants.engine.process import FallibleProcessResult, Process, ProcessCacheScope
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.target import (
    DependenciesRequest,
    HydratedSources,
    HydrateSourcesRequest,
    UnexpandedTargets,
    WrappedTarget,
    WrappedTargetRequest,
)
from pants.engine.unions import UnionRule
from pants.util.logging import LogLevel

from strake import container_target as fields
from strake import layout
from strake.container_target import ImageRequest
from strake.step import (
    ModuleOwner,
    ModuleOwnerRequest,
    StepFailed,
    StepInput,
    StepInputRequest,
    StepOutputs,
    TransitiveSources,
    TransitiveSourcesRequest,
)
from strake.wheels import WheelSources, WheelSourcesRequest

_PACKAGE = "tools.containerfile"
_CONTEXT = "context"
_WHEELS = ("securesystemslib", "tuf", "urllib3")
_DOWNLOAD_SETTINGS = (
    "HOME",
    "PATH",
    "REGISTRY_AUTH_FILE",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
    "XDG_CONFIG_HOME",
    "XDG_RUNTIME_DIR",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
    "http_proxy",
    "https_proxy",
    "no_proxy",
)


@dataclass(frozen=True)
class ImageFieldSet(PackageFieldSet):
    required_fields = (fields.ImageSourcesField,)

    output_path: OutputPathField


@dataclass(frozen=True)
class ProgramRequest:
    """A run of `step` or `pull` for a target. `files` holds the spec and what it names."""

    address: Address
    program: str
    files: Digest


@dataclass(frozen=True)
class ProgramOutputs:
    digest: Digest


@rule
async def run_program(request: ProgramRequest) -> ProgramOutputs:
    module = f"{_PACKAGE}.{request.program}"
    downloads = request.program == "pull"
    owner = await Get(ModuleOwner, ModuleOwnerRequest(module, request.address))
    sources, wheels, host = await MultiGet(
        Get(TransitiveSources, TransitiveSourcesRequest(Addresses([owner.address]))),
        Get(WheelSources, WheelSourcesRequest(_WHEELS if downloads else ())),
        Get(EnvironmentVars, EnvironmentVarsRequest(_DOWNLOAD_SETTINGS if downloads else ())),
    )
    merged = await Get(Digest, MergeDigests([sources.digest, wheels.digest]))
    code = await Get(Digest, AddPrefix(merged, layout.SOURCES))
    result = await Get(
        FallibleProcessResult,
        Process(
            argv=[module if word == layout.DRIVER else word for word in layout.ARGV],
            env={**host, "PYTHONPATH": layout.SOURCES, "LC_ALL": "C.UTF-8"},
            input_digest=await Get(Digest, MergeDigests([code, request.files])),
            append_only_caches={"strake": layout.STORE},
            output_directories=(layout.OUT,),
            # A download fills the store, which the user may delete at any time.
            cache_scope=ProcessCacheScope.PER_SESSION
            if downloads
            else ProcessCacheScope.SUCCESSFUL,
            description=f"{'Fetch the bases of' if downloads else 'Step'} {request.address.spec}",
            level=LogLevel.INFO,
        ),
    )
    if result.exit_code != 0:
        stdout, stderr = (e.decode("utf-8", "replace") for e in (result.stdout, result.stderr))
        raise StepFailed(
            layout.failure_message(request.address.spec, stdout, stderr, result.exit_code)
        )
    return ProgramOutputs(await Get(Digest, RemovePrefix(result.output_digest, layout.OUT)))


@rule
async def build_image(request: ImageRequest) -> StepOutputs:
    target = request.target
    address = request.target.address
    folder = os.path.normpath(os.path.join(address.spec_path, target[fields.ContextField].value))
    own, addresses = await MultiGet(
        Get(HydratedSources, HydrateSourcesRequest(target[fields.ImageSourcesField])),
        Get(Addresses, DependenciesRequest(target[fields.ImageDependenciesField])),
    )
    inside = await Get(Digest, DigestSubset(own.snapshot.digest, PathGlobs([f"{folder}/**"])))
    context = await Get(Snapshot, RemovePrefix(inside, folder))
    named = target[fields.ContainerfileField].value
    names = (named,) if named else ("Containerfile", "Dockerfile")
    containerfile = next((name for name in names if name in context.files), None)
    if containerfile is None:
        raise StepFailed(f"error: {address.spec} needs the file {folder}/{names[0]}")
    dependencies = await Get(UnexpandedTargets, Addresses, addresses)
    inputs = await MultiGet(Get(StepInput, StepInputRequest(each)) for each in dependencies)
    layout.merged_inputs(({each.name: each.path} for each in inputs), address.spec)
    placed, merged, recipe = await MultiGet(
        Get(Digest, AddPrefix(context.digest, _CONTEXT)),
        Get(Digest, MergeDigests(each.digest for each in inputs)),
        Get(Digest, DigestSubset(context.digest, PathGlobs([containerfile]))),
    )
    input_tree = await Get(Digest, AddPrefix(merged, layout.INPUTS))
    contents = await Get(Digest, MergeDigests([placed, input_tree]))
    entries = await Get(DigestEntries, Digest, contents)
    spec = {
        "name": address.spec,
        "context": _CONTEXT,
        "containerfile": containerfile,
        "origin": folder,
        "tag": target[fields.TagField].value or f"localhost/{address.target_name}:latest",
        "out": layout.OUT,
        "stage": target[fields.StageField].value or "",
        "build_args": dict(target[fields.BuildArgsField].value or {}),
        "inputs": {each.name: f"{layout.INPUTS}/{each.name}" for each in inputs},
        "executables": [e.path for e in entries if isinstance(e, FileEntry) and e.is_executable],
        "system": target[fields.SystemField].value,
    }
    encoded = json.dumps(spec, sort_keys=True).encode()
    spec_file = await Get(Digest, CreateDigest([FileContent(layout.SPEC, encoded)]))
    (text,) = await Get(DigestContents, Digest, recipe)
    if b"sha256:" in text.content + encoded:
        alone = await Get(Digest, AddPrefix(recipe, _CONTEXT))
        files = await Get(Digest, MergeDigests([spec_file, alone]))
        await Get(ProgramOutputs, ProgramRequest(address, "pull", files))
    files = await Get(Digest, MergeDigests([spec_file, contents]))
    built = await Get(ProgramOutputs, ProgramRequest(address, "step", files))
    return StepOutputs(built.digest)


@rule(desc="Package a container image", level=LogLevel.DEBUG)
async def package_image(image: ImageFieldSet) -> BuiltPackage:
    wrapped = await Get(WrappedTarget, WrappedTargetRequest(image.address, "the package goal"))
    outputs = await Get(StepOutputs, ImageRequest(wrapped.target))
    path = image.output_path.value_or_default(file_ending=None)
    digest = await Get(Digest, AddPrefix(outputs.digest, path))
    return BuiltPackage(digest, (BuiltPackageArtifact(path),))


def rules() -> Iterable[Rule | UnionRule]:
    return [*collect_rules(), UnionRule(PackageFieldSet, ImageFieldSet)]

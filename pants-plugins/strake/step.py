"""Rules for `strake_step`: assemble a step's sandbox, run the step, and collect its outputs.

A *step* is a Python program that runs offline in a sandbox, reads its inputs from /in, and writes
its outputs to /out. Pants starts the *driver*, `tools.sandbox.step`, which makes the sandbox from
Debian packages and runs the program in it.

The program and the driver are looked up by module name. The sandbox gets only their transitive
imports, so a change to any other source does not rerun the step.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from pants.backend.python.dependency_inference.module_mapper import (
    PythonModuleOwners,
    PythonModuleOwnersRequest,
)
from pants.backend.python.subsystems.setup import PythonSetup
from pants.backend.python.target_types import PythonSourceField
from pants.core.goals.package import (
    BuiltPackage,
    BuiltPackageArtifact,
    OutputPathField,
    PackageFieldSet,
)
from pants.core.target_types import ResourceSourceField
from pants.core.util_rules.source_files import SourceFiles, SourceFilesRequest
from pants.engine.addresses import Address, Addresses, UnparsedAddressInputs
from pants.engine.fs import (
    EMPTY_DIGEST,
    AddPrefix,
    CreateDigest,
    Digest,
    DigestSubset,
    Directory,
    FileContent,
    MergeDigests,
    PathGlobs,
    RemovePrefix,
    Snapshot,
)
from pants.engine.process import FallibleProcessResult, Process
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.target import (
    DependenciesRequest,
    FieldSet,
    HydratedSources,
    HydrateSourcesRequest,
    InferDependenciesRequest,
    InferredDependencies,
    SingleSourceField,
    SourcesField,
    Target,
    TransitiveTargets,
    TransitiveTargetsRequest,
    UnexpandedTargets,
)
from pants.engine.unions import UnionRule
from pants.util.logging import LogLevel

from strake import layout
from strake.container_target import ImageRequest, ImageSourcesField
from strake.packages import PackageSets, PackageSetsRequest
from strake.remote import RemoteSteps
from strake.target_types import (
    StepDebsField,
    StepDependenciesField,
    StepExcludeField,
    StepKeySourcesField,
    StepOnHostField,
    StepOutputsField,
    StepParamsField,
    StepPayloadField,
    StepPayloadGeneratedField,
    StepPayloadMachineField,
    StepPayloadWheelsField,
    StepProgramField,
    StepResolveField,
    StepSourcesField,
    StepToolsField,
)
from strake.wheels import SitePackages, SitePackagesRequest, WheelSources, WheelSourcesRequest


class StepFailed(Exception):
    """A step's program or its setup failed. The message is the step's own error output."""


@dataclass(frozen=True)
class StepFieldSet(PackageFieldSet):
    required_fields = (StepProgramField, StepToolsField)

    program: StepProgramField
    tools: StepToolsField
    debs: StepDebsField
    payload: StepPayloadField
    generated: StepPayloadGeneratedField
    wheels: StepPayloadWheelsField
    machine: StepPayloadMachineField
    site_packages: StepResolveField
    sources: StepSourcesField
    dependencies: StepDependenciesField
    exclude: StepExcludeField
    params: StepParamsField
    outputs: StepOutputsField
    key_sources: StepKeySourcesField
    on_host: StepOnHostField
    output_path: OutputPathField


@dataclass(frozen=True)
class StepOutputs:
    """The files that a step wrote to /out, with paths relative to /out."""

    digest: Digest


@dataclass(frozen=True)
class StepRequest:
    field_set: StepFieldSet


@dataclass(frozen=True)
class StepInput:
    """A step input: its name, its path below `in/`, and a digest with its files at that path.

    `origin` is the input's path in the repository. It is empty for the output of another step.
    """

    name: str
    path: str
    digest: Digest
    origin: str = ""


@dataclass(frozen=True)
class StepInputRequest:
    target: Target


@dataclass(frozen=True)
class TransitiveSources:
    """Python sources and their transitive first-party imports, at their import paths."""

    digest: Digest


@dataclass(frozen=True)
class TransitiveSourcesRequest:
    addresses: Addresses
    generated: bool = True
    """Whether to include generated modules, such as those from protoc."""


@dataclass(frozen=True)
class ModuleOwner:
    """The target that owns a first-party module."""

    address: Address


@dataclass(frozen=True)
class ModuleOwnerRequest:
    module: str
    required_by: Address


@rule
async def find_module(request: ModuleOwnerRequest, python: PythonSetup) -> ModuleOwner:
    owners = await Get(
        PythonModuleOwners,
        PythonModuleOwnersRequest(request.module, resolve=python.default_resolve),
    )
    if not owners.unambiguous:
        raise layout.LayoutError(
            f"{request.required_by} needs the module {request.module}, but no target owns it; "
            "is there a BUILD file in its directory?"
        )
    return ModuleOwner(owners.unambiguous[0])


@rule(desc="Find the Python sources of a step", level=LogLevel.DEBUG)
async def collect_python(request: TransitiveSourcesRequest) -> TransitiveSources:
    if not request.addresses:
        return TransitiveSources(EMPTY_DIGEST)
    closure = await Get(TransitiveTargets, TransitiveTargetsRequest(request.addresses))
    sources = await Get(
        SourceFiles,
        SourceFilesRequest(
            (target.get(SourcesField) for target in closure.closure),
            for_sources_types=(PythonSourceField, ResourceSourceField),
            enable_codegen=request.generated,
        ),
    )
    return TransitiveSources(sources.snapshot.digest)


@rule
async def step_input(request: StepInputRequest) -> StepInput:
    """Turn a dependency of a step into an input that is named after the dependency's target.

    Another step or a container image gives its outputs. A `file` or `files` target gives its files.
    """
    target = request.target
    name = target.address.target_name
    if StepFieldSet.is_applicable(target):
        outputs = await Get(StepOutputs, StepRequest(StepFieldSet.create(target)))
        return StepInput(name, name, await Get(Digest, AddPrefix(outputs.digest, name)))
    if target.has_field(ImageSourcesField):
        outputs = await Get(StepOutputs, ImageRequest(target))
        return StepInput(name, name, await Get(Digest, AddPrefix(outputs.digest, name)))
    sources = target[SourcesField]
    hydrated = await Get(HydratedSources, HydrateSourcesRequest(sources))
    snapshot = await Get(Snapshot, RemovePrefix(hydrated.snapshot.digest, target.address.spec_path))
    single = isinstance(sources, SingleSourceField)
    path = layout.input_path(name, snapshot.files, single)
    origin = f"{target.address.spec_path}{path.removeprefix(name)}"
    return StepInput(name, path, await Get(Digest, AddPrefix(snapshot.digest, name)), origin)


@rule
async def run_step(request: StepRequest, remote: RemoteSteps) -> StepOutputs:
    """Run a step, and return its declared outputs. Raises StepFailed.

    The sandbox gets the program's sources, the inputs, the lists of Debian packages, and a spec
    that describes them to the driver. The *payload* is Python code that the step packages, and
    does not run.
    """
    step = request.field_set
    address = step.address
    addresses = await Get(Addresses, DependenciesRequest(step.dependencies))
    driver, payload_roots, dependencies, own_sources, packages = await MultiGet(
        Get(ModuleOwner, ModuleOwnerRequest(layout.DRIVER, address)),
        Get(Addresses, UnparsedAddressInputs, step.payload.to_unparsed_address_inputs()),
        Get(UnexpandedTargets, Addresses, addresses),
        Get(HydratedSources, HydrateSourcesRequest(step.sources)),
        Get(PackageSets, PackageSetsRequest(_package_addresses(step))),
    )
    python_addresses = [
        target.address for target in dependencies if target.has_field(PythonSourceField)
    ]
    input_targets = [target for target in dependencies if not target.has_field(PythonSourceField)]
    # `packages.sets` has the sets of the field `tools` first, and then those of `debs`.
    tool_sets = len(step.tools.value or ())
    tools = layout.union(packages.sets[:tool_sets])
    debs = packages.sets[tool_sets:]
    # A step that needs third-party Python packages names their lock, which Pants calls a resolve.
    # The packages become the input `site-packages`, in the builds for the sandbox's Python.
    resolve = step.site_packages.value
    python = layout.python_version(tools) if resolve else ""
    sources, payload, wheels, site, own_digest, *inputs = await MultiGet(
        Get(
            TransitiveSources,
            TransitiveSourcesRequest(Addresses([driver.address, *python_addresses])),
        ),
        Get(TransitiveSources, TransitiveSourcesRequest(payload_roots, step.generated.value)),
        Get(WheelSources, WheelSourcesRequest(step.wheels.value, step.machine.value)),
        Get(SitePackages, SitePackagesRequest(resolve, python, "x86_64")),
        Get(Digest, RemovePrefix(own_sources.snapshot.digest, address.spec_path)),
        *(Get(StepInput, StepInputRequest(target)) for target in input_targets),
    )
    if resolve:
        name = layout.SITE_PACKAGES
        inputs.append(StepInput(name, name, await Get(Digest, AddPrefix(site.digest, name))))
    input_paths = layout.merged_inputs(
        [
            layout.source_inputs(address.spec_path, own_sources.snapshot.files),
            *({item.name: item.path} for item in inputs),
            {layout.PAYLOAD: layout.PAYLOAD} if payload_roots else {},
        ],
        address.spec,
    )
    spec = layout.spec(
        name=address.spec,
        program=step.program.value,
        tools=tools,
        debs=debs,
        inputs=input_paths,
        params=step.params.value,
        key_sources=step.key_sources.value,
    )
    code_of_payload = await Get(Digest, MergeDigests([payload.digest, wheels.digest]))
    source_tree, payload_tree, files = await MultiGet(
        Get(Digest, AddPrefix(sources.digest, layout.SOURCES)),
        Get(Digest, AddPrefix(code_of_payload, layout.PAYLOAD)),
        Get(Digest, CreateDigest(_small_files(spec, (tools, *debs)))),
    )
    merged = await Get(
        Digest, MergeDigests([own_digest, payload_tree, *(i.digest for i in inputs)])
    )
    if excluded := [f"!{path}" for path in step.exclude.value]:
        merged = await Get(Digest, DigestSubset(merged, PathGlobs(["**", *excluded])))
    input_tree = await Get(Digest, AddPrefix(merged, layout.INPUTS))
    declared = [name.replace("{python}", python) for name in step.outputs.value or ()]
    argv: tuple[str, ...] = layout.ARGV
    env = {"PYTHONPATH": layout.SOURCES, "PATH": "/usr/bin:/bin:/usr/sbin:/sbin"}
    # Normally the driver runs locally. With `on_host`, the step's program runs in its place. With a
    # remote worker, a client runs, and hands the step to that worker.
    if step.on_host.value:
        argv = tuple(step.program.value if word == layout.DRIVER else word for word in argv)
        env["LC_ALL"] = "C.UTF-8"
    elif remote.command:
        argv = (*remote.command, *layout.DRIVER_OPTIONS, "--", *declared)
        env = remote.env
    result = await Get(
        FallibleProcessResult,
        Process(
            argv=argv,
            env=env,
            input_digest=await Get(Digest, MergeDigests([source_tree, input_tree, files])),
            append_only_caches={"strake": layout.STORE},
            output_directories=(layout.OUT,),
            # Wait this long for the remote cache to deliver an image before building it locally.
            remote_cache_speculation_delay_millis=10_000,
            description=f"Step {address.spec}",
            level=LogLevel.INFO,
        ),
    )
    if result.exit_code != 0:
        raise StepFailed(
            layout.failure_message(
                address.spec,
                result.stdout.decode("utf-8", "replace"),
                result.stderr.decode("utf-8", "replace"),
                result.exit_code,
                {
                    # The message names paths of the repository instead of the sandbox's paths.
                    **{f"/in/{item.name}": item.origin for item in inputs if item.origin},
                    **{package_set.path: package_set.lock for package_set in packages.sets},
                },
            )
        )
    produced = await Get(Snapshot, RemovePrefix(result.output_digest, layout.OUT))
    if missing := layout.missing_outputs(declared, produced.files):
        raise StepFailed(f"error: {address.spec} did not produce {', '.join(missing)}")
    return StepOutputs(await Get(Digest, DigestSubset(produced.digest, PathGlobs(declared))))


def _package_addresses(step: StepFieldSet) -> UnparsedAddressInputs:
    return UnparsedAddressInputs(
        (*(step.tools.value or ()), *(step.debs.value or ())),
        owning_address=step.address,
        description_of_origin=f"the packages of {step.address}",
    )


def _small_files(spec: str, sets: Iterable[layout.PackageSet]) -> list[FileContent | Directory]:
    """Return what the driver needs besides code and inputs: the spec, `out/` and package lists."""
    lists = {package_set.path: package_set.text for package_set in sets}
    files = [FileContent(path, text.encode()) for path, text in sorted(lists.items())]
    return [FileContent(layout.SPEC, spec.encode()), Directory(layout.OUT), *files]


@rule(desc="Package a step", level=LogLevel.DEBUG)
async def package_step(step: StepFieldSet) -> BuiltPackage:
    outputs = await Get(StepOutputs, StepRequest(step))
    path = step.output_path.value_or_default(file_ending=None)
    digest = await Get(Digest, AddPrefix(outputs.digest, path))
    return BuiltPackage(digest, (BuiltPackageArtifact(path),))


@dataclass(frozen=True)
class ProgramFieldSet(FieldSet):
    required_fields = (StepProgramField, StepDependenciesField)

    program: StepProgramField
    dependencies: StepDependenciesField


class InferStepProgram(InferDependenciesRequest[ProgramFieldSet]):
    infer_from = ProgramFieldSet


@rule
async def infer_program(request: InferStepProgram) -> InferredDependencies:
    """Infer a step's dependency on its program, so that `--changed-since` sees it."""
    field_set = request.field_set
    owner = await Get(ModuleOwner, ModuleOwnerRequest(field_set.program.value, field_set.address))
    return InferredDependencies([owner.address])


def rules() -> Iterable[Rule | UnionRule]:
    return [
        *collect_rules(),
        UnionRule(PackageFieldSet, StepFieldSet),
        UnionRule(InferDependenciesRequest, InferStepProgram),
    ]

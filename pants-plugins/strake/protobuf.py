"""Generation of Python modules, gRPC code and type stubs from `.proto` files.

protoc comes from the hash-locked grpcio-tools wheel instead of a separate download. The targets,
fields and dependency inference are Pants' own.
"""

from __future__ import annotations

from collections.abc import Iterable

from pants.backend.codegen.protobuf import protobuf_dependency_inference
from pants.backend.codegen.protobuf import tailor as protobuf_tailor
from pants.backend.codegen.protobuf.python import (
    additional_fields,
    python_protobuf_module_mapper,
    python_protobuf_subsystem,
)
from pants.backend.codegen.protobuf.target_types import (
    ProtobufGrpcToggleField,
    ProtobufSourceField,
    ProtobufSourcesGeneratorTarget,
    ProtobufSourceTarget,
)
from pants.backend.codegen.protobuf.target_types import rules as protobuf_target_rules
from pants.backend.python.dependency_inference import module_mapper
from pants.backend.python.target_types import PythonSourceField
from pants.core.util_rules import stripped_source_files
from pants.core.util_rules.source_files import SourceFilesRequest
from pants.core.util_rules.stripped_source_files import StrippedSourceFiles
from pants.engine.fs import (
    AddPrefix,
    CreateDigest,
    Digest,
    Directory,
    FileContent,
    MergeDigests,
    RemovePrefix,
    Snapshot,
)
from pants.engine.process import Process, ProcessResult
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.target import (
    GeneratedSources,
    GenerateSourcesRequest,
    Target,
    TransitiveTargets,
    TransitiveTargetsRequest,
)
from pants.engine.unions import UnionRule
from pants.source.source_root import SourceRoot, SourceRootRequest
from pants.util.logging import LogLevel

from strake import layout
from strake.wheels import SitePackages, SitePackagesRequest

_OUT = "_generated"
_TOOLS = "_tools"
_PYTHON = (layout.PYTHON, "-S", "-B")
_STUB_PLUGINS = {"mypy": "main", "mypy_grpc": "grpc"}
"""The plugins that write type stubs, with their functions in `mypy_protobuf.main`."""


def _plugin(name: str) -> FileContent:
    code = f"import mypy_protobuf.main as plugin; plugin.{_STUB_PLUGINS[name]}()"
    script = f"#!/bin/sh\nexec {' '.join(_PYTHON)} -c '{code}'\n"
    return FileContent(f"protoc-gen-{name}", script.encode(), is_executable=True)


class GeneratePythonFromProtobuf(GenerateSourcesRequest):
    input = ProtobufSourceField
    output = PythonSourceField


@rule(desc="Generate Python from Protobuf", level=LogLevel.DEBUG)
async def generate_python(request: GeneratePythonFromProtobuf) -> GeneratedSources:
    target = request.protocol_target
    closure = await Get(TransitiveTargets, TransitiveTargetsRequest([target.address]))
    importable = [
        t[ProtobufSourceField] for t in closure.closure if t.has_field(ProtobufSourceField)
    ]
    all_sources, own, plugins, protoc, root = await MultiGet(
        Get(StrippedSourceFiles, SourceFilesRequest(importable)),
        Get(StrippedSourceFiles, SourceFilesRequest([target[ProtobufSourceField]])),
        Get(Digest, CreateDigest([Directory(_OUT), *map(_plugin, _STUB_PLUGINS)])),
        Get(SitePackages, SitePackagesRequest("grpcio-tools", "3.15")),
        Get(SourceRoot, SourceRootRequest, SourceRootRequest.for_target(target)),
    )
    outputs = ["python", "mypy"]
    if target.get(ProtobufGrpcToggleField).value:
        outputs += ["grpc_python", "mypy_grpc"]
    options = [f"--{name}_out={_OUT}" for name in outputs]
    options += [f"--plugin=protoc-gen-{name}=./protoc-gen-{name}" for name in _STUB_PLUGINS]
    result = await Get(
        ProcessResult,
        Process(
            argv=(*_PYTHON, "-m", "grpc_tools.protoc", "-I.", *options, *own.snapshot.files),
            env={"PYTHONPATH": _TOOLS},
            input_digest=await Get(Digest, MergeDigests([all_sources.snapshot.digest, plugins])),
            immutable_input_digests={_TOOLS: protoc.digest},
            append_only_caches={"strake": layout.STORE},
            output_directories=(_OUT,),
            description=f"Generate Python from {target.address}",
            level=LogLevel.DEBUG,
        ),
    )
    generated = await Get(Digest, RemovePrefix(result.output_digest, _OUT))
    prefix = "" if root.path == "." else root.path
    return GeneratedSources(await Get(Snapshot, AddPrefix(generated, prefix)))


def target_types() -> Iterable[type[Target]]:
    return [ProtobufSourcesGeneratorTarget, ProtobufSourceTarget]


def rules() -> Iterable[Rule | UnionRule]:
    return [
        *collect_rules(),
        *additional_fields.rules(),
        *module_mapper.rules(),
        *protobuf_dependency_inference.rules(),
        *protobuf_tailor.rules(),
        *protobuf_target_rules(),
        *python_protobuf_module_mapper.rules(),
        *python_protobuf_subsystem.rules(),
        *stripped_source_files.rules(),
        UnionRule(GenerateSourcesRequest, GeneratePythonFromProtobuf),
    ]

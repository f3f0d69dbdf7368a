"""The `compiled_modules` target: a mypyc-compiled library for programs packaged as a PEX.

mypyc and the C compiler are locked, so the library is reproducible on every host.
"""

from __future__ import annotations

from collections.abc import Iterable

from pants.backend.python.subsystems.python_tool_base import PythonToolRequirementsBase
from pants.backend.python.util_rules import pex
from pants.backend.python.util_rules.pex import VenvPex, VenvPexProcess
from pants.core.target_types import ResourceSourceField
from pants.engine.addresses import Addresses
from pants.engine.fs import (
    AddPrefix,
    Digest,
    GlobMatchErrorBehavior,
    MergeDigests,
    PathGlobs,
    RemovePrefix,
    Snapshot,
)
from pants.engine.process import ProcessResult
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.target import (
    COMMON_TARGET_FIELDS,
    Dependencies,
    DependenciesRequest,
    GeneratedSources,
    GenerateSourcesRequest,
    SingleSourceField,
    Target,
    Targets,
)
from pants.engine.unions import UnionRule
from pants.util.frozendict import FrozenDict
from pants.util.logging import LogLevel

from strake import layout
from strake.step import ModuleOwner, ModuleOwnerRequest, TransitiveSources, TransitiveSourcesRequest

_PROGRAM = "tools.native.package"
_PACKAGES = "3rdparty/debian/bookworm.lock"
_OUT = "_compiled"


class Mypyc(PythonToolRequirementsBase):
    options_scope = "mypyc"
    help = "Compiles type-annotated Python modules to C extensions."
    default_version = "mypy"
    default_requirements = ["mypy"]
    default_interpreter_constraints = ["CPython==3.15.*"]
    register_interpreter_constraints = True
    # Pants requires this attribute but never reads it, because pants.toml sets a resolve.
    default_lockfile_resource = ("strake", "unused.lock")


class ModuleListField(SingleSourceField):
    required = True
    expected_file_extensions = (".py",)
    help = "A module whose `MODULES` lists the modules to compile."


class CompiledDependenciesField(Dependencies):
    help = "Python targets that contain the modules. mypyc also sees their dependencies."


class CompiledModules(Target):
    alias = "compiled_modules"
    core_fields = (*COMMON_TARGET_FIELDS, ModuleListField, CompiledDependenciesField)
    help = "Resources `NAME/modules.so` and `NAME/modules.json`, to be used by `tools.native`."


class CompileModules(GenerateSourcesRequest):
    input = ModuleListField
    output = ResourceSourceField


@rule(desc="Compile modules", level=LogLevel.DEBUG)
async def compile_modules(request: CompileModules, mypyc: Mypyc) -> GeneratedSources:
    address = request.protocol_target.address
    module_list = request.protocol_sources.files[0]
    driver, dependencies, tool, packages = await MultiGet(
        Get(ModuleOwner, ModuleOwnerRequest(_PROGRAM, address)),
        Get(Targets, DependenciesRequest(request.protocol_target[CompiledDependenciesField])),
        Get(VenvPex, pex.PexRequest, mypyc.to_pex_request()),
        Get(
            Digest,
            PathGlobs(
                [_PACKAGES], GlobMatchErrorBehavior.error, description_of_origin=str(address)
            ),
        ),
    )
    closure = await Get(
        TransitiveSources,
        TransitiveSourcesRequest(
            Addresses([driver.address, *(one.address for one in dependencies)])
        ),
    )
    result = await Get(
        ProcessResult,
        VenvPexProcess(
            tool,
            argv=("-m", _PROGRAM, module_list[: -len(".py")].replace("/", "."), _OUT, layout.STORE),
            extra_env={"PEX_EXTRA_SYS_PATH": "."},
            input_digest=await Get(Digest, MergeDigests([closure.digest, packages])),
            append_only_caches=FrozenDict({"strake": layout.STORE}),
            output_directories=(_OUT,),
            description=f"Compile the modules of {address}",
            level=LogLevel.INFO,
        ),
    )
    produced = await Get(Digest, RemovePrefix(result.output_digest, _OUT))
    prefix = f"{address.spec_path}/{address.target_name}"
    return GeneratedSources(await Get(Snapshot, AddPrefix(produced, prefix)))


def rules() -> Iterable[Rule | UnionRule]:
    return [
        *collect_rules(),
        *pex.rules(),
        UnionRule(GenerateSourcesRequest, CompileModules),
    ]

"""ShellCheck and ESLint for `./pants lint`. tools/lint chooses the files, and runs the linters.

Pants's own ShellCheck backend downloads its program from GitHub, and sees only files that have a
shell target. Our scripts are plain files of the image, and most have no suffix.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from pants.core.goals.lint import LintFilesRequest, LintResult
from pants.core.util_rules.partitions import Partitions
from pants.core.util_rules.source_files import SourceFiles, SourceFilesRequest
from pants.engine.addresses import Address
from pants.engine.env_vars import EnvironmentVars, EnvironmentVarsRequest
from pants.engine.fs import Digest, MergeDigests, PathGlobs
from pants.engine.process import FallibleProcessResult, Process
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.target import SourcesField, TransitiveTargets, TransitiveTargetsRequest
from pants.engine.unions import UnionRule
from pants.option.option_types import SkipOption
from pants.option.subsystem import Subsystem
from pants.util.logging import LogLevel

from strake import layout
from strake.pytest_venv import PytestVenv

_PROGRAM = Address("tools/lint", relative_file_path="__main__.py")
_NEVER_SCRIPTS = (".py", ".md", ".png", ".json", ".lock", ".toml", "/BUILD")
_DOWNLOAD_SETTINGS = (
    *("HOME", "XDG_CACHE_HOME", "SSL_CERT_FILE", "SSL_CERT_DIR"),
    *("http_proxy", "https_proxy", "no_proxy"),
    *("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "PIP_FIND_LINKS", "PIP_CERT"),
    *("NPM_CONFIG_REGISTRY", "npm_config_registry", "NODE_EXTRA_CA_CERTS"),
    *("CONDA_CHANNEL_ALIAS", "CONDARC"),
)


class ScriptLinters(Subsystem):
    options_scope = "scripts"
    name = "ShellCheck and ESLint"
    help = "The linters of shell scripts and JavaScript."

    skip = SkipOption("lint")


class ScriptLintRequest(LintFilesRequest):
    tool_subsystem = ScriptLinters  # type: ignore[assignment]


@rule
async def possible_scripts(
    request: ScriptLintRequest.PartitionRequest, linters: ScriptLinters
) -> Partitions[str, Any]:
    files = [path for path in request.files if not path.endswith(_NEVER_SCRIPTS)]
    if linters.skip or not files:
        return Partitions()
    return Partitions.single_partition(files)


@rule(desc="Lint with ShellCheck and ESLint", level=LogLevel.DEBUG)
async def lint_scripts(request: ScriptLintRequest.Batch[str, Any], venv: PytestVenv) -> LintResult:
    targets = await Get(TransitiveTargets, TransitiveTargetsRequest([_PROGRAM]))
    sources = (target.get(SourcesField) for target in targets.closure)
    program, files, settings = await MultiGet(
        Get(SourceFiles, SourceFilesRequest(sources)),
        Get(Digest, PathGlobs(request.elements)),
        Get(EnvironmentVars, EnvironmentVarsRequest(_DOWNLOAD_SETTINGS)),
    )
    result = await Get(
        FallibleProcessResult,
        Process(
            argv=(venv.python, "-sBm", "tools.lint", *request.elements),
            env={**settings, "PATH": "/usr/bin:/bin"},
            input_digest=await Get(Digest, MergeDigests([program.snapshot.digest, files])),
            append_only_caches={"strake": layout.STORE},
            description="Lint shell scripts and JavaScript",
            level=LogLevel.DEBUG,
        ),
    )
    return LintResult.create(request, result, strip_chroot_path=True)


def rules() -> Iterable[Rule | UnionRule]:
    return [*collect_rules(), *ScriptLintRequest.rules()]

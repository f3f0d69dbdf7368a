"""Run pytest in the virtual environment of `./strake`, which already has the default lock.

Pants would install that lock a second time with pex, which takes minutes. So `set_up_pytest`
replaces Pants' rule that prepares a batch of tests. It falls back to Pants' rule for a batch that
needs other packages, coverage, xdist or a debug adapter. The rest of the `test` goal is unchanged.

With both rules, a batch of unit tests is started through build-support/ordinary_user.py, so that
the tests have neither root's privileges nor the host's programs.
"""

from __future__ import annotations

import copy
import os
from collections.abc import Iterable

from pants.backend.python.goals import pytest_runner
from pants.backend.python.goals.coverage_py import CoverageConfig, CoverageSubsystem
from pants.backend.python.goals.pytest_runner import (
    AllPytestPluginSetups,
    AllPytestPluginSetupsRequest,
    TestSetup,
    TestSetupRequest,
)
from pants.backend.python.subsystems.pytest import PyTest
from pants.backend.python.subsystems.setup import PythonSetup
from pants.backend.python.util_rules.interpreter_constraints import InterpreterConstraints
from pants.backend.python.util_rules.pex_environment import PexEnvironment
from pants.backend.python.util_rules.python_sources import (
    PythonSourceFiles,
    PythonSourceFilesRequest,
)
from pants.core.goals.test import (
    BuildPackageDependenciesRequest,
    BuiltPackageDependencies,
    RuntimePackageDependenciesField,
    TestExtraEnv,
    TestSubsystem,
)
from pants.core.util_rules.config_files import ConfigFiles, ConfigFilesRequest
from pants.core.util_rules.environments import LOCAL_ENVIRONMENT_MATCHER
from pants.core.util_rules.source_files import SourceFiles, SourceFilesRequest
from pants.engine.addresses import Address, Addresses
from pants.engine.env_vars import EnvironmentVars, EnvironmentVarsRequest
from pants.engine.fs import CreateDigest, Digest, DigestContents, Directory, MergeDigests, PathGlobs
from pants.engine.process import Process, ProcessCacheScope
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.target import Tags, Targets, TransitiveTargets, TransitiveTargetsRequest
from pants.option.global_options import GlobalOptions
from pants.option.option_types import StrListOption, StrOption
from pants.option.subsystem import Subsystem
from pants.util.frozendict import FrozenDict
from pants.util.logging import LogLevel

from strake.layout import pinned_names

REPLACED = (pytest_runner.setup_pytest_for_target,)
_EXTRA_OUTPUT = "extra-output"
"""Pants copies what a test leaves in this directory to `dist/test`."""
_ORDINARY_USER = "build-support/ordinary_user.py"
_KEEP_BYTECODE = "build-support/keep_bytecode.py"
_OTHER_THAN_UNIT = frozenset({"e2e", "slow"})
"""The tags of the tests that are in tests/checks.toml."""


class PytestVenv(Subsystem):
    options_scope = "pytest-venv"
    help = "Run tests in an existing virtual environment. `./pants` sets this option."

    python = StrOption(
        default="",
        help="The interpreter of an environment with the default lock. The path must change with "
        "the lock, because it stands for the packages in the tests' cache keys. If it is empty, "
        "pex installs the lock.",
    )
    programs = StrOption(
        default="",
        help="The tools tree that unit tests get as /usr. If it is empty, they run like all other "
        "tests: with the host's programs and the caller's privileges.",
    )
    tier = StrOption(
        default="", help="The value of STRAKE_TIER for unit tests. See tests/plugins/costly.py."
    )
    build_first = StrListOption(
        help="Targets that are built before any batch of tests starts. Pants runs processes in the "
        "order in which they become ready, so each step of a build would otherwise wait for "
        "hundreds of tests. The tests that need the build would then run last, and alone.",
    )


async def _for_kind(process: Process, request: TestSetupRequest, venv: PytestVenv) -> Process:
    """Adapt a pytest process to its kind of tests.

    Unit tests are started through ordinary_user.py. A batch with a test that is tagged `e2e` or
    `slow` is started directly, with STRAKE_TEST_KIND=e2e. The process stays as it is if the option
    `programs` is empty, or if the batch does not run on this host.
    """
    if not venv.programs or request.metadata.environment != LOCAL_ENVIRONMENT_MATCHER:
        return process
    targets = await Get(Targets, Addresses(field_set.address for field_set in request.field_sets))
    if any(_OTHER_THAN_UNIT.intersection(target[Tags].value or ()) for target in targets):
        return _with(process, env=FrozenDict({**process.env, "STRAKE_TEST_KIND": "e2e"}))
    script = await Get(Digest, PathGlobs([_ORDINARY_USER]))
    return _with(
        process,
        argv=(venv.python, "-I", _ORDINARY_USER, venv.programs, *process.argv),
        env=FrozenDict({**process.env, "STRAKE_TIER": venv.tier}),
        input_digest=await Get(Digest, MergeDigests([process.input_digest, script])),
    )


def _with(process: Process, **fields: object) -> Process:
    """Return a copy of a process with some fields changed.

    `dataclasses.replace` cannot do that, because the constructor of `Process` has other parameters
    than its fields.
    """
    changed = copy.copy(process)
    for name, value in fields.items():
        object.__setattr__(changed, name, value)
    return changed


def _uses_defaults(request: TestSetupRequest, python: PythonSetup) -> bool:
    """Return whether a batch runs on this host, with the default lock and interpreter."""
    batch = request.metadata
    return (
        batch.environment == LOCAL_ENVIRONMENT_MATCHER
        and batch.resolve == python.default_resolve
        and batch.interpreter_constraints == InterpreterConstraints(python.interpreter_constraints)
    )


async def _default_lock_has_plugins(pytest: PyTest, python: PythonSetup) -> bool:
    """Return whether the default lock has every package of pytest's own lock."""
    if pytest.install_from_resolve not in python.resolves:
        return False
    (default,), (own,) = await MultiGet(
        Get(DigestContents, PathGlobs([python.resolves[resolve]]))
        for resolve in (python.default_resolve, pytest.install_from_resolve)
    )
    return pinned_names(own.content.decode()) <= pinned_names(default.content.decode())


async def _inputs(
    request: TestSetupRequest, pytest: PyTest, venv: PytestVenv
) -> tuple[tuple[str, ...], tuple[str, ...], Digest]:
    """Return a batch's test files, its source roots, and the contents of its sandbox."""
    addresses = tuple(field_set.address for field_set in request.field_sets)
    # The targets of `build_first` are requested only to wait for them. Their result is discarded.
    builds = RuntimePackageDependenciesField(venv.build_first, Address(""))
    targets, tests, plugins, output, script, _ = await MultiGet(
        Get(TransitiveTargets, TransitiveTargetsRequest(addresses)),
        Get(SourceFiles, SourceFilesRequest(field_set.source for field_set in request.field_sets)),
        # This builds the `runtime_package_dependencies`.
        Get(AllPytestPluginSetups, AllPytestPluginSetupsRequest(addresses)),
        Get(Digest, CreateDigest([Directory(_EXTRA_OUTPUT)])),
        Get(Digest, PathGlobs([_KEEP_BYTECODE])),
        Get(BuiltPackageDependencies, BuildPackageDependenciesRequest(builds)),
    )
    sources, config = await MultiGet(
        Get(PythonSourceFiles, PythonSourceFilesRequest(targets.closure, include_files=True)),
        Get(ConfigFiles, ConfigFilesRequest, pytest.config_request(tests.snapshot.dirs)),
    )
    digests = [sources.source_files.snapshot.digest, config.snapshot.digest, output, script]
    digests += (plugin.digest for plugin in plugins)
    return tests.files, sources.source_roots, await Get(Digest, MergeDigests(digests))


def _report_name(request: TestSetupRequest) -> str:
    """Return the name that Pants gives to a batch's JUnit report."""
    first, *others = request.field_sets
    name = first.address.path_safe_spec
    return f"batch-of-{name}+{len(others)}-files.xml" if others else f"{name}.xml"


def _description(request: TestSetupRequest) -> str:
    first, *others = request.field_sets
    if others:
        return f"Run Pytest for batch of {first.address} and {len(others)} other files"
    return f"Run Pytest for {first.address}"


@rule(level=LogLevel.DEBUG)
async def set_up_pytest(
    request: TestSetupRequest,
    venv: PytestVenv,
    python: PythonSetup,
    pytest: PyTest,
    test: TestSubsystem,
    coverage_config: CoverageConfig,
    coverage: CoverageSubsystem,
    shared_variables: TestExtraEnv,
    pex: PexEnvironment,
    options: GlobalOptions,
) -> TestSetup:
    needs_no_extras = not (test.use_coverage or pytest.xdist_enabled or request.additional_pexes)
    default_lock_suffices = _uses_defaults(request, python) and await _default_lock_has_plugins(
        pytest, python
    )
    if not (venv.python and needs_no_extras and default_lock_suffices):
        with_pex: TestSetup = await pytest_runner.setup_pytest_for_target(
            request, pytest, test, coverage_config, coverage, shared_variables, options
        )
        return TestSetup(
            await _for_kind(with_pex.process, request, venv), with_pex.results_file_name
        )

    files, roots, sandbox = await _inputs(request, pytest, venv)
    variables = await Get(EnvironmentVars, EnvironmentVarsRequest(request.metadata.extra_env_vars))
    # No option for colours is passed: a terminal and a pipe would then not share their results.
    arguments = list(pytest.args)
    if pytest.config:
        arguments += ["-c", pytest.config]
    report = None if request.is_debug else _report_name(request)
    if report:
        arguments += [f"--junit-xml={report}", "-o", f"junit_family={pytest.junit_family}"]
    timeouts = (
        field_set.timeout.calculate_from_global_options(test, pytest)
        for field_set in request.field_sets
    )
    process = Process(
        (venv.python, "-I", _KEEP_BYTECODE, venv.python, "-m", "pytest", *arguments, *files),
        env={
            "PYTHONPATH": ":".join(os.path.normpath(f"{{chroot}}/{root}") for root in roots),
            **shared_variables.env,
            **variables,
            "PATH": ":".join(pex.path),
            **pex.subprocess_environment_dict,
        },
        input_digest=sandbox,
        # `./pants` writes the user's pip settings into this cache.
        append_only_caches=pex.in_sandbox(working_directory=None).append_only_caches,
        output_files=[report] if report else [],
        output_directories=[_EXTRA_OUTPUT],
        timeout_seconds=sum(filter(None, timeouts)) or None,
        execution_slot_variable=pytest.execution_slot_var,
        description=_description(request),
        level=LogLevel.DEBUG,
        cache_scope=ProcessCacheScope.PER_SESSION if test.force else ProcessCacheScope.SUCCESSFUL,
    )
    return TestSetup(await _for_kind(process, request, venv), report)


def rules() -> Iterable[Rule]:
    return collect_rules()

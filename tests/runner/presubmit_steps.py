"""The steps of `./strake presubmit`. They run the programs that CI runs, but without Pants."""

import os
import subprocess
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import Completed, Output, run
from tests.runner import junit_summary
from tests.runner.junit_summary import Counts
from tests.runner.pants_run import forwarding_signals
from tests.runner.tiers import WITHOUT_DISK_IMAGE
from tools.buildsystem import editor_venv, generated_finder
from tools.buildsystem.editor_venv import EditorTools
from tools.buildsystem.interpreter import same_python
from tools.lint.type_check import PLUGIN
from tools.workspace import store_dir

_TYPED = ("cli/", "release/", "services/", "tests/", "tools/", PLUGIN)
_GENERATOR_TEST = "tests/repository/docs/sources_test.py::test_the_generated_pages_are_current"


@dataclass(frozen=True, slots=True)
class StepResult:
    """What a step has to say. One that has passed may name the files that it has rewritten."""

    name: str
    has_passed: bool
    output: str = ""

    @classmethod
    def of(cls, name: str, done: Completed) -> StepResult:
        """Return the result of a program, whose output matters only if it has failed."""
        if done.returncode == 0:
            return cls(name, has_passed=True)
        output = (done.stdout + done.stderr).decode(errors="replace")
        return cls(name, has_passed=False, output=output.rstrip())


class PresubmitSteps:
    """The steps for some files of a source tree. Each raises StrakeError if it cannot start."""

    def __init__(self, root: Path, paths: Sequence[str], tools: EditorTools) -> None:
        self._root = root
        self._tools = tools
        self._files = [path for path in paths if (root / path).is_file()]
        self._modules = [path for path in self._files if path.endswith(".py")]
        self._python = editor_venv.provide(root, tools)

    def format(self) -> StepResult:
        """Apply ruff's fixes and format. What these cannot repair is left to `lint_python`."""
        before = {path: (self._root / path).read_bytes() for path in self._modules}
        if before:
            self._ruff("check", "--fix-only")
            self._ruff("format")
        changed = (path for path in before if (self._root / path).read_bytes() != before[path])
        return StepResult("format", True, "\n".join(f"formatted {path}" for path in changed))

    def lint_python(self) -> StepResult:
        """Run ruff's linter."""
        if not self._modules:
            return StepResult("ruff", has_passed=True)
        return StepResult.of("ruff", self._ruff("check", "--quiet"))

    def lint_scripts(self) -> StepResult:
        """Run ShellCheck and ESLint."""
        others = [path for path in self._files if path not in self._modules]
        return StepResult.of("the linters of scripts", self._run_module("tools.lint", *others))

    def check_types(self) -> StepResult:
        """Run mypy on the changed sources, and so on all that they import."""
        sources = [path for path in self._modules if self._is_type_checked(path)]
        if not sources:
            return StepResult("mypy", has_passed=True)
        if any(path.startswith(PLUGIN) for path in sources):  # mypy needs Pants to be installed.
            run([self._root / "pants", "--no-pantsd", "--version"], base=os.environ, cwd=self._root)
        stubs = self._root / editor_venv.DIRECTORY / generated_finder.DIRECTORY
        arguments = (str(store_dir()), str(self._tools.mypy), "--", *sources)
        done = self._run_module("tools.lint.type_check", *arguments, MYPYPATH=str(stubs))
        return StepResult.of("mypy", done)

    def generate(self, *command: str) -> StepResult:
        """Run a command of `./strake` that rewrites generated files."""
        name = f"./strake {' '.join(command)}"
        done = self._run_module("cli", *command)
        if done.returncode:
            return StepResult.of(name, done)
        written = (line for line in done.text.splitlines() if "up to date" not in line)
        return StepResult(name, True, "\n".join(written))

    def test(self, files: Sequence[str], *, with_pants: bool) -> tuple[StepResult, Counts]:
        """Run test files, and show their progress. Pants runs them in parallel, and caches them."""
        with tempfile.TemporaryDirectory(prefix="strake-presubmit-") as reports:
            if with_pants:
                status = self._pants(WITHOUT_DISK_IMAGE, "test", f"--report-dir={reports}", *files)
            else:
                status = self._pytest(f"--junit-xml={reports}/pytest.xml", *files)
            counts = junit_summary.read(sorted(Path(reports).glob("*.xml"))).values()
            return StepResult("the tests", has_passed=status == 0), sum(counts, Counts())

    def _pytest(self, *arguments: str) -> int:
        # That test takes as long as `generate`, which has run if the change needs it.
        options = ("-q", "-rN", f"--deselect={_GENERATOR_TEST}")
        return run(
            [self._python, "-m", "pytest", *options, *arguments],
            base=os.environ,
            cwd=self._root,
            output=Output.TERMINAL,
            check=False,
        ).returncode

    def _pants(self, *arguments: str) -> int:
        process = subprocess.Popen([self._root / "pants", *arguments], cwd=self._root, text=True)
        with forwarding_signals(process):
            return process.wait()

    def _is_type_checked(self, path: str) -> bool:
        """Tests are not, and neither are the test kits that a BUILD file exempts."""
        file = self._root / path
        if not path.startswith(_TYPED) or path.endswith("_test.py"):
            return False
        is_kit = file.name.startswith(("testkit", "conftest"))
        build = file.with_name("BUILD")
        return not (is_kit and build.is_file() and "skip_mypy=True" in build.read_text("utf-8"))

    def _ruff(self, *command: str) -> Completed:
        argv = [f"{self._tools.ruff}/bin/ruff", *command, "--force-exclude", "--", *self._modules]
        return run(argv, cwd=self._root, check=False)

    def _run_module(self, module: str, *arguments: str, **env: str) -> Completed:
        argv = [*same_python(), "-m", module, *arguments]
        return run(argv, env=env, base=os.environ, cwd=self._root, check=False)

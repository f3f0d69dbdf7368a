"""Compile a directory of sources with DKMS if it has a dkms.conf, or else with Kbuild alone.

Debian's own `dkms` runs, so a dkms.conf means what it means on Debian. Its trees are in the scratch
directory, because the rest of the sandbox is read-only.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import Completed, run
from tools.modules.errors import ModuleError
from tools.modules.sources import DKMS_CONF

_ARCHITECTURE = "x86_64"
_MISSING_DEPENDENCY = 13
_EXCLUDED = 77
"""Exit statuses of dkms, for BUILD_DEPENDS and for the BUILD_EXCLUSIVE directives."""
_SHOWN_LINES = 20
_NOISE = re.compile(r"\s*$|# (exit code|elapsed time)|-{20}|make\S*: (Entering|Leaving) |Consult ")
_UNAME = """\
#!/bin/sh
# Describe the kernel that the modules are for, instead of the build host's.
case "$*" in
-r | --kernel-release) echo {release} ;;
-v | --kernel-version) echo '#1' ;;
-n | --nodename) echo localhost ;;
-a | --all) echo 'Linux localhost {release} #1 {architecture} GNU/Linux' ;;
*) /usr/bin/uname "$@" | sed "s/$(/usr/bin/uname -r)/{release}/" ;;
esac
"""
_DATE = """\
#!/bin/sh
# Print the build's fixed time, unless the arguments name another.
/usr/bin/date -d @{epoch} "$@" 2>/dev/null || exec /usr/bin/date "$@"
"""
_HOSTNAME = "#!/bin/sh\necho localhost\n"


class MissingDependencyError(ModuleError):
    """A dkms.conf has BUILD_DEPENDS on a module that has not been built yet."""


@dataclass(frozen=True, slots=True)
class Built:
    """The module files from one directory. `version` is that of its dkms.conf, if it has one."""

    modules: tuple[Path, ...]
    version: str = ""


class Builder:
    """Builds modules for one kernel. A later build can use the symbols of the earlier ones."""

    def __init__(self, headers: Path, release: str, scratch: Path, epoch: int, jobs: int) -> None:
        self._headers = headers
        self._release = release
        self._jobs = jobs
        self._trees = {name: scratch / name for name in ("dkms", "source", "install")}
        self._symbols: list[Path] = []  # the Module.symvers files of the builds so far
        # Each source directory's place in the DKMS tree. A repeated build must not add it again.
        self._added: dict[Path, Path] = {}
        for path in (*self._trees.values(), self._trees["install"] / release):
            path.mkdir(parents=True)
        self._env = environment(scratch / "bin", release, epoch)

    def build(self, label: str, directory: Path, shown: Path) -> Built:
        """Build the sources in `directory`, which error messages call `shown`.

        Raises:
            ModuleError: the build failed, or made no module.
            MissingDependencyError: it may succeed after another directory has been built.
        """
        with_dkms = (directory / DKMS_CONF).exists()
        if with_dkms:
            built = self._with_dkms(label, directory, shown)
        else:
            built = self._with_kbuild(label, directory, shown)
        if not built.modules:
            raise ModuleError(
                f"{label}: the build made no module",
                f"set BUILT_MODULE_NAME[0] in {shown / DKMS_CONF}"
                if with_dkms
                else f"name the module in {shown}/Kbuild or Makefile: obj-m := NAME.o",
            )
        return built

    def _with_kbuild(self, label: str, directory: Path, shown: Path) -> Built:
        argv = ["make", f"-j{self._jobs}", "-C", str(self._headers), f"M={directory}", "modules"]
        symbols = " ".join(map(str, self._symbols))
        env = {**self._env, "PWD": str(directory), "KBUILD_EXTRA_SYMBOLS": symbols}
        lines: list[str] = []
        if run(argv, env=env, cwd=directory, on_line=lines.append, check=False).returncode:
            raise self._failure(label, "\n".join(lines), directory, shown)
        order = directory / "modules.order"
        listed = order.read_text().split() if order.exists() else []
        modules = tuple(sorted((directory / name).with_suffix(".ko") for name in listed))
        if modules:
            run(["strip", "--strip-debug", *modules])
            self._symbols.append(directory / "Module.symvers")
        return Built(modules)

    def _with_dkms(self, label: str, directory: Path, shown: Path) -> Built:
        home = self._added.get(directory) or self._add(label, directory, shown)
        name = home.parent.name
        version = home.name
        # Install it too, because that is what another module's BUILD_DEPENDS asks for.
        done = self._dkms("install", "--no-depmod", "-m", name, "-v", version)
        if done.returncode == _MISSING_DEPENDENCY:
            missing = re.search(r"BUILD_DEPENDS: *(.*)\.", _output(done))
            raise MissingDependencyError(
                f"{label}: its {DKMS_CONF} needs {missing[1] if missing else 'another module'}",
                "add a [[kernel_module]] table for that too",
            )
        if done.returncode == _EXCLUDED:
            raise ModuleError(
                f"{label} does not support Linux {self._release} on x86-64",
                f"see BUILD_EXCLUSIVE_* and OBSOLETE_BY in {shown / DKMS_CONF}",
            )
        if done.returncode:
            log = home / "build/make.log"
            text = log.read_text("utf-8", "replace") if log.exists() else ""
            errors = done.stderr.decode("utf-8", "replace")
            raise self._failure(label, f"{text}\n{errors}", home / "build", shown)
        results = home / self._release / _ARCHITECTURE / "module"
        self._symbols += results.glob("Module.symvers")
        return Built(tuple(sorted(results.glob("*.ko"))), version)

    def _add(self, label: str, directory: Path, shown: Path) -> Path:
        """Register sources, and return their directory NAME/VERSION in the DKMS tree."""
        before = set(self._trees["dkms"].glob("*/*/source"))
        done = self._dkms("add", str(directory))
        added = set(self._trees["dkms"].glob("*/*/source")) - before
        if done.returncode or len(added) != 1:
            lines = _excerpt(_output(done).replace(str(directory), str(shown)))
            raise ModuleError(f"{label}: dkms rejects {shown / DKMS_CONF}:{lines}", "see dkms(8)")
        self._added[directory] = added.pop().parent
        return self._added[directory]

    def _dkms(self, *words: str) -> Completed:
        trees = (word for name, path in self._trees.items() for word in (f"--{name}tree", path))
        kernel = ("-k", f"{self._release}/{_ARCHITECTURE}", "--kernelsourcedir", self._headers)
        # With --verbose, dkms starts no process that prints dots and outlives it by seconds.
        options = ("--verbose", "-j", str(self._jobs))
        return run(["dkms", *words, *trees, *kernel, *options], env=self._env, check=False)

    def _failure(self, label: str, log: str, scratch: Path, shown: Path) -> ModuleError:
        log = log.replace(str(scratch), str(shown))
        return ModuleError(
            f"{label} does not build for Linux {self._release}:{_excerpt(log)}",
            "correct or update its sources; for a missing tool, add it to build_packages",
        )


def environment(programs: Path, release: str, epoch: int) -> dict[str, str]:
    """Return an environment with fixed answers about the running kernel, the host and the time."""
    programs.mkdir()
    for name, script in (("uname", _UNAME), ("date", _DATE), ("hostname", _HOSTNAME)):
        text = script.format(release=release, architecture=_ARCHITECTURE, epoch=epoch)
        (programs / name).write_text(text)
        (programs / name).chmod(0o755)
    return {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "HOME": str(programs.parent),
        "SOURCE_DATE_EPOCH": str(epoch),
        "KBUILD_BUILD_HOST": "localhost",
    }


def _output(done: Completed) -> str:
    return (done.stdout + done.stderr).decode("utf-8", "replace")


def _excerpt(log: str) -> str:
    """Return indented lines of a log, from just before the compiler's first error, or its end."""
    lines = [line.rstrip()[:300] for line in log.splitlines() if not _NOISE.match(line)]
    first_error = next(
        (number for number, line in enumerate(lines) if " error: " in line), len(lines)
    )
    latest_start = len(lines) - _SHOWN_LINES
    start = max(0, min(first_error - 2, latest_start))
    return "".join(f"\n  {line}" for line in lines[start : start + _SHOWN_LINES])

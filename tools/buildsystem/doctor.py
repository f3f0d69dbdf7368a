"""Checks of the prerequisites for building, booting and testing Strake on this host.

Each check performs the real operation, such as entering a sandbox or downloading a package, and
leaves no files behind. Only the clients of npm and conda, which the tests need, stay in the cache.
"""

import os
import platform
import shutil
import sys
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.proc import ProgramError, network_env, run
from tools.buildsystem.cache import pip_env
from tools.buildsystem.conda import check_channel
from tools.buildsystem.npm import check_registry
from tools.debian import fetch, lock, mirrors, snapshot
from tools.lab import inotify, mode
from tools.sandbox import Sandbox, hints
from tools.vm.accel import Host, kvm_host_problem

PACKAGES = "os/packages/packages.lock"
PYTHON_PACKAGES = "3rdparty/python/pytest.lock"
FIRST_BUILD_GB = 20
LATER_BUILD_GB = 5
_TIMEOUT_S = 60.0


class State(StrEnum):
    """The outcome of a check."""

    GOOD = "ok"
    SLOW = "slow"
    """Everything works, but more slowly."""
    TESTS_ONLY = "tests"
    """Building and booting work, but some tests will fail."""
    MISSING = "missing"


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of a check, with a hint on how to fix a problem."""

    state: State
    detail: str
    hint: str = ""


@dataclass(frozen=True, slots=True)
class BuildDirs:
    """The directories that a build uses: the source tree, the cache, and the store in the cache."""

    root: Path
    cache: Path
    store: Path


def system(dirs: BuildDirs) -> Finding:
    """Check for Linux on x86-64, because build steps run Debian's x86-64 binaries."""
    host = f"{platform.system()} on {platform.machine()}"
    if host == "Linux on x86_64":
        return Finding(State.GOOD, host)
    return Finding(State.MISSING, host, "use an x86-64 Linux host or VM")


def git(dirs: BuildDirs) -> Finding:
    """Check for git, because releases are built from commits."""
    if path := shutil.which("git"):
        return Finding(State.GOOD, path)
    return Finding(State.MISSING, "no git in PATH", "install the package git")


def sandbox(dirs: BuildDirs) -> Finding:
    """Check that a sandbox can be created, using the host's root file system."""
    try:
        Sandbox(Path("/")).run(["true"], timeout=_TIMEOUT_S)
    except StrakeError as error:
        return Finding(State.MISSING, error.message, hints.ALLOW_NAMESPACES)
    return Finding(State.GOOD, "root" if os.geteuid() == 0 else "user namespaces")


def space(dirs: BuildDirs) -> Finding:
    """Check the free disk space for the cache of packages, tools and build outputs."""
    needed = LATER_BUILD_GB if (dirs.cache / "pants").is_dir() else FIRST_BUILD_GB
    existing = next(path for path in (dirs.cache, *dirs.cache.parents) if path.exists())
    free = shutil.disk_usage(existing).free // 10**9
    if free >= needed:
        return Finding(State.GOOD, f"{free} GB free for {dirs.cache}")
    return Finding(
        State.MISSING,
        f"{free} GB free for {dirs.cache}, but a build needs {needed} GB",
        "free some space, or set XDG_CACHE_HOME to a directory on a larger disk",
    )


def kvm(dirs: BuildDirs) -> Finding:
    """Check for KVM. Without it, virtual machines are emulated."""
    host = Host()
    reason = kvm_host_problem(host)
    if not reason:
        return Finding(State.GOOD, f"{host.device} is accessible")
    hint = "use a host with hardware virtualisation, or accept slower virtual machines"
    if not host.device.exists():
        hint = (
            "enable virtualisation in the firmware (or nested virtualisation, if this host is a"
            " virtual machine), and load kvm_intel or kvm_amd"
        )
    elif not os.access(host.device, os.R_OK | os.W_OK):
        hint = "sudo usermod -aG kvm $USER, and log in again"
    return Finding(State.SLOW, f"{reason}; virtual machines take a minute to boot", hint)


def debian(dirs: BuildDirs) -> Finding:
    """Check the sources of Debian packages by downloading the smallest locked package."""
    try:
        smallest = min(lock.load(dirs.root / PACKAGES).packages, key=lambda package: package.size)
        choice = mirrors.choose(dirs.store)
        is_slow = _comes_from_snapshot(smallest, choice)
    except StrakeError as error:
        return Finding(State.MISSING, error.message, error.hint)
    if is_slow:
        detail = f"no mirror delivered {smallest.name}, so it came from Debian's snapshot archive"
        return Finding(State.SLOW, detail, snapshot.FASTER_HINT)
    return Finding(State.GOOD, f"the mirror is set by {choice.origin}")


def _comes_from_snapshot(package: lock.LockedPackage, choice: mirrors.MirrorSelection) -> bool:
    """Download a package, and return whether it came from Debian's slow snapshot archive."""
    reports: list[fetch.Progress] = []
    with tempfile.TemporaryDirectory() as store:
        fetch.ensure([package], Path(store), reports.append, choice=choice)
    return any(report.uses_snapshot for report in reports)


def python(dirs: BuildDirs) -> Finding:
    """Check the Python package index by downloading a package that every build needs."""
    with tempfile.TemporaryDirectory() as target:
        argv = [sys.executable, "-m", "pip", "download", "-qq", "--disable-pip-version-check"]
        argv += ["--no-deps", "--no-cache-dir", "--only-binary", ":all:", "--dest", target]
        lock_text = (dirs.root / PYTHON_PACKAGES).read_text()
        # The lock's first requirement, in the form NAME==VERSION.
        name = next(line.split()[0] for line in lock_text.splitlines() if "==" in line)
        try:
            run([*argv, name], env={**network_env(), **pip_env()}, timeout=_TIMEOUT_S)
        except ProgramError as error:
            return Finding(
                State.MISSING,
                f"pip cannot download {name}: {error.message}",
                "set your package index in pip.conf or PIP_INDEX_URL",
            )
    return Finding(State.GOOD, "pip can reach its index")


def labs(dirs: BuildDirs) -> Finding:
    """Check how the tests can run a *lab*, which is one system or a cluster of them.

    Namespaces are fast, and virtual machines are the slow alternative. In namespaces, the host's
    limit on inotify instances must also allow one lab of the usual size for each CPU.
    """
    try:
        choice = mode.choose()
    except StrakeError as error:
        return Finding(State.MISSING, error.message, error.hint)
    if choice.mode is mode.Mode.MACHINES:
        slow = "labs run in virtual machines, which adds an hour to the merge tier without KVM"
        return Finding(State.SLOW, f"{choice.reason}; {slow}", choice.hint)
    labs_at_once = len(os.sched_getaffinity(0))
    if (systems := inotify.capacity()) < labs_at_once * inotify.USUAL_LAB:
        slow = f"labs take turns, because the limit of inotify instances allows {systems} systems"
        return Finding(State.SLOW, slow, inotify.HINT)
    return Finding(State.GOOD, choice.mode.replace("-", " "))


def npm(dirs: BuildDirs) -> Finding:
    """Check the npm registry, from which the tests take the JavaScript clients of our services."""
    try:
        check_registry()
    except StrakeError as error:
        return Finding(
            State.TESTS_ONLY,
            f"the tests need npm's registry: {error.message}",
            "set your registry in ~/.npmrc or NPM_CONFIG_REGISTRY",
        )
    return Finding(State.GOOD, "npm can reach its registry")


def conda(dirs: BuildDirs) -> Finding:
    """Check conda-forge, from which the tests take the programs that Debian does not have."""
    try:
        check_channel()
    except StrakeError as error:
        return Finding(
            State.TESTS_ONLY,
            f"the tests need conda-forge: {error.message}",
            "set your mirror in ~/.condarc, or your proxy in https_proxy",
        )
    return Finding(State.GOOD, "conda-forge can be reached")


CHECKS: Mapping[str, Callable[[BuildDirs], Finding]] = {
    "system": system,
    "git": git,
    "sandbox": sandbox,
    "disk": space,
    "KVM": kvm,
    "Debian packages": debian,
    "Python packages": python,
    "labs": labs,
    "npm packages": npm,
    "conda packages": conda,
}
"""All checks, in the order in which a build needs them."""

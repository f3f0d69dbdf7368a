"""Detect whether KVM is usable, and choose between KVM and TCG emulation.

The existence of /dev/kvm is not enough. The user may lack permission, or a nested hypervisor may
fail on the first instruction. On a CPU without hardware virtualisation, KVM may even emulate in
software, more slowly than TCG. So this module checks the CPU flags, then starts a diskless VM and
queries its status. That takes about 0.2 s.
"""

import json
import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from services.lib.proc import ProgramError, run
from tools.vm.errors import VmError
from tools.vm.programs import Programs
from tools.vm.spec import Accel

_TEST_TIMEOUT_S = 20.0
_VIRTUALISATION = {"vmx", "svm"}


@dataclass(frozen=True, slots=True)
class AccelChoice:
    """The chosen accelerator.

    Attributes:
        note: after a fallback to TCG, why KVM is unusable.
        hides_arch_capabilities: whether KVM works only if the guest's CPU lacks the MSR
            ARCH_CAPABILITIES, which some nested hypervisors refuse to set.
    """

    accel: Accel
    note: str = ""
    hides_arch_capabilities: bool = False


@dataclass(frozen=True, slots=True)
class Host:
    """The host files that indicate KVM support. Tests substitute their own."""

    device: Path = Path("/dev/kvm")
    cpuinfo: Path = Path("/proc/cpuinfo")
    system_vendor: Path = Path("/sys/class/dmi/id/sys_vendor")
    kernel_release: Path = Path("/proc/sys/kernel/osrelease")


def choose(
    requested: str, programs: Programs, host: Host | None = None, *, secure_boot: bool = False
) -> AccelChoice:
    """Choose the accelerator for a request of `auto`, `kvm` or `tcg`.

    Raises:
        VmError: `kvm` was requested but is unusable, or the request is invalid.
    """
    if requested not in ("auto", *Accel):
        raise VmError(f"unknown accelerator “{requested}”", "use auto, kvm or tcg")
    if requested == Accel.TCG:
        return AccelChoice(Accel.TCG)
    host = host or Host()
    problem = kvm_host_problem(host)
    if not problem and secure_boot and requested != Accel.KVM and _runs_in_hyper_v(host):
        problem = "Secure Boot needs System Management Mode, in which KVM crashes inside Hyper-V"
    if not problem:
        # Hiding the MSR makes guests slower, so it is only the second attempt.
        for hides in (False, True):
            problem = _try_kvm(programs, hides_arch_capabilities=hides)
            if not problem:
                return AccelChoice(Accel.KVM, hides_arch_capabilities=hides)
    if requested == Accel.KVM:
        raise VmError(f"KVM cannot be used: {problem}", "use --accel tcg for pure emulation")
    return AccelChoice(Accel.TCG, f"using CPU emulation, which is slow: {problem}")


def kvm_host_problem(host: Host) -> str:
    """Return a reason why KVM is unusable that shows without starting a VM, or an empty string."""
    if not host.device.exists():
        return f"{host.device} does not exist"
    if not os.access(host.device, os.R_OK | os.W_OK):
        return f"this user has no read and write access to {host.device}"
    if not _VIRTUALISATION & cpu_flags(host.cpuinfo):
        return "the CPU has no hardware virtualisation (neither vmx nor svm)"
    return ""


def cpu_flags(cpuinfo: Path) -> frozenset[str]:
    """Return the feature flags of the first CPU."""
    try:
        lines = cpuinfo.read_text(encoding="utf-8").splitlines()
    except OSError:
        return frozenset()
    flags = next((line for line in lines if line.startswith("flags")), "")
    return frozenset(flags.partition(":")[2].split())


def _runs_in_hyper_v(host: Host) -> bool:
    """Return whether the host is itself a guest of Hyper-V, as on Azure, GitHub and WSL 2."""
    if "hypervisor" not in cpu_flags(host.cpuinfo):
        return False
    for path in (host.system_vendor, host.kernel_release):  # WSL 2 has no DMI tables.
        with suppress(OSError):
            if "microsoft" in path.read_text("utf-8").lower():
                return True
    return False


def _try_kvm(programs: Programs, *, hides_arch_capabilities: bool) -> str:
    """Start a diskless VM with KVM. Return why it did not run, or "" if it ran."""
    accelerator = Accel.KVM.arguments(hides_arch_capabilities=hides_arch_capabilities)
    args = ["-machine", "q35", *accelerator, "-m", "32", "-nodefaults"]
    args += ["-no-user-config", "-display", "none", "-qmp", "stdio"]
    for directory in programs.data_dirs:
        args += ["-L", str(directory)]
    commands = [{"execute": name} for name in ("qmp_capabilities", "query-status", "quit")]
    stdin = "".join(json.dumps(command) + "\n" for command in commands).encode()
    argv = programs.argv("qemu-system-x86_64", *args)
    try:
        done = run(argv, env=programs.env, stdin=stdin, timeout=_TEST_TIMEOUT_S)
    except ProgramError as error:
        return error.message
    return "" if '"running": true' in done.text else "a test VM did not run"

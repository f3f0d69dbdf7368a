"""Build two releases of a brand with kernel modules, and load those under Secure Boot."""

import json
import shutil
from dataclasses import dataclass, replace
from pathlib import Path

from release.contents.artifacts import BRANDS
from release.source_tree import versions
from services.lib import proc
from tests.harness.releases.derived import BootableRelease, adjacent_versions
from tests.harness.scenario import expect, expect_equal, expect_in, machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import Log, UpdateSetup
from tests.harness.scenario.shell import expect_no_denials, expect_output, fail, output, succeed
from tests.release.builds import module_sources
from tests.release.builds.module_sources import EXTENSION, FROM_DEBIAN, IN_EXTENSION, IN_IMAGE
from tests.release.builds.vendor_brands import remove_vendor_brands
from tests.release.builds.vendor_environment import vendor_environment
from tools.reproduce import copy_tree
from tools.vm import Image, VirtualMachine
from tools.workspace import repo_root

NAME = "acme"
EDITIONS = ("one", "two")
_CERTIFICATE = "secure-boot.crt"
_SECURE_BOOT = "od -An -tu1 -j4 /sys/firmware/efi/efivars/SecureBoot-*"
_LOAD_UNSIGNED = f"""
modprobe --remove {FROM_DEBIAN}
head -c -28 "$(modinfo --filename {FROM_DEBIAN})" >/run/unsigned.ko
insmod /run/unsigned.ko
"""
"""Without its last 28 bytes, a module does not say that it has a signature."""


@dataclass(frozen=True, slots=True)
class SourceTree:
    """A copy of the source tree, in which the brand is made with the commands of the manual."""

    root: Path
    log: Log

    @property
    def brand(self) -> Path:
        """The brand's directory."""
        return self.root / BRANDS / NAME

    def strake(self, *arguments: str, check: bool = True) -> tuple[int, str]:
        """Run `./strake`, and return its exit status and output. Raises ProgramFailed."""
        self.log(f"strake {' '.join(arguments)}")
        lines: list[str] = []

        def show(line: str) -> None:
            lines.append(line)
            self.log(line)

        argv = [str(self.root / "strake"), *arguments]
        done = proc.run(argv, base=vendor_environment(), cwd=self.root, on_line=show, check=check)
        return done.returncode, "\n".join(lines)

    def build(self, edition: str, target: Path) -> None:
        """Build the metal flavor and the extension, and put their files into `target`."""
        module_sources.write(self.brand, edition)
        self.strake("brand", "lock", NAME)
        for name in ("image", f"extension-{EXTENSION}"):
            self.strake("build", f"{BRANDS / NAME}:{name}")
            shutil.copytree(self.root / f"dist/os.brands.{NAME}" / name, target, dirs_exist_ok=True)
        shutil.copyfile(self.brand / "keys" / _CERTIFICATE, target / _CERTIFICATE)


def run(context: Context) -> None:
    """Run the scenario."""
    tree = SourceTree(context.work / "source", context.log)
    copy_tree(repo_root(), tree.root)
    remove_vendor_brands(tree.root)
    tree.strake("brand", "new", NAME)
    first, second = (context.work / edition for edition in EDITIONS)
    tree.build(EDITIONS[0], first)
    versions.record(tree.root, adjacent_versions(versions.load(tree.root).version)[0])
    tree.build(EDITIONS[1], second)
    expect_build_failure(tree)
    shutil.rmtree(tree.root)  # Its Pants daemon then ends.
    setup, releases = publish(context, first, second)
    run_with_key(replace(setup, secure_boot=first / _CERTIFICATE), releases[1], context.log)
    run_without_key(setup, context.log)


def expect_build_failure(tree: SourceTree) -> None:
    """Break a module, and expect the compiler's error, with the file's path in the source tree."""
    source = tree.brand / f"modules/hello/{IN_IMAGE}.c"
    source.write_text("#error unfinished\n", "utf-8")
    status, text = tree.strake("build", f"{BRANDS / NAME}:image", check=False)
    expect(status != 0, "the image was built, although one of its modules does not compile")
    expect_in(f"{source.relative_to(tree.root)}:1:2: error: #error unfinished", text)


def publish(context: Context, *built: Path) -> tuple[UpdateSetup, list[BootableRelease]]:
    """Publish the builds. Return the setup of a machine with the first one, and the releases."""
    releases = [
        BootableRelease.load(each, {EXTENSION: each / f"{EXTENSION}.raw"}) for each in built
    ]
    context.log(f"publish {' and '.join(str(each.version) for each in releases)}")
    context.publish(releases, deltas=False)
    return context.update_setup(Image.load(built[0]), cpus=1), releases


def run_with_key(setup: UpdateSetup, second: BootableRelease, log: Log) -> None:
    """Boot with the brand's certificate in `db`, enable the extension, and update."""
    with setup.machine(fresh=True) as machine:
        first = machines.wait_booted(machine)
        expect_output(machine, _edition(IN_IMAGE), EDITIONS[0])
        succeed(machine, f"[ ! -e /sys/module/{IN_EXTENSION} ]")
        log(succeed(machine, f"strakectl extension enable {EXTENSION}"))
        _expect_modules(machine, EDITIONS[0])
        log(f"{first} loads edition {EDITIONS[0]} of its modules under Secure Boot")

        log(machines.update(machine, second.version))
        machines.expect_version(machines.reboot(machine), second.version)
        _expect_modules(machine, EDITIONS[1])
        log(f"{second.version} loads edition {EDITIONS[1]} of its modules under Secure Boot")

        expect_no_denials(machine)
        fail(machine, _LOAD_UNSIGNED, reason="Key was rejected|Operation not permitted")
        log("the kernel refuses the same module without its signature")


def run_without_key(setup: UpdateSetup, log: Log) -> None:
    """Boot on firmware that lacks the certificate. The machine must work, and say what it lacks."""
    with setup.machine("without-key", fresh=True) as machine:
        machines.wait_booted(machine)
        succeed(machine, f"[ ! -e /sys/module/{IN_IMAGE} ]")
        found = _problems(machine)
        expect_equal(len(found), 1, "the number of problems with kernel modules")
        for words in (IN_IMAGE, "the vendor's key"):
            expect_in(words, found[0])
        log(f"without the key, strakectl health says: {found[0]}")


def _expect_modules(machine: VirtualMachine, edition: str) -> None:
    expect_output(machine, _SECURE_BOOT, "1")
    for name in (IN_IMAGE, IN_EXTENSION):
        expect_output(machine, _edition(name), edition)
    succeed(machine, f"modprobe {FROM_DEBIAN}; [ -e /proc/acpi/call ]")
    expect_in(NAME.capitalize(), output(machine, f"modinfo -F signer {FROM_DEBIAN}"))
    expect_equal(_problems(machine), [], "the problems with kernel modules")


def _edition(module: str) -> str:
    return f"cat /sys/module/{module}/parameters/edition"


def _problems(machine: VirtualMachine) -> list[str]:
    """Ask as an ordinary user, as the login message does."""
    listed = json.loads(machine.ssh("strakectl health --json", check=False).text)["problems"]
    return [each["message"] for each in listed if "kernel module" in each["message"]]

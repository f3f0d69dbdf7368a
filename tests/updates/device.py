"""Follow docs/release/devices.md: a shipped device takes a vendor's releases 1, 2, 1 and 3.

The device left the factory with release 0, which an earlier base has built. Release 3 reaches it on
a USB stick. Release 4 runs only on a new machine, and must not enter stable.
"""

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from release.source_tree.git import WorkTree
from services.lib import proc
from services.lib.release.version import Version, load_version, parse_version
from tests.harness.scenario import expect, expect_in, machines, wait_until
from tests.harness.scenario.context import Context
from tests.harness.scenario.errors import CannotRun
from tests.harness.scenario.shell import (
    SHELL_IMAGE,
    expect_no_denials,
    expect_output,
    retry,
    succeed,
)
from tests.release.builds.vendor_environment import vendor_environment
from tests.updates import device_sources as sources
from tests.updates.device_sources import NAME
from tests.updates.registry_updates import write_stick
from tools.brand import load_brand
from tools.vm import Image, VirtualMachine
from tools.workspace import repo_root

EARLIER_BASE = "6c12f569"
_SERIAL = "7XK2Q91"
_WAIVE_ALL = ("--waive", "all", "--why", "This release only sets the scene")
_FILES = "cd /opt/gate; ls plugins lib; cat lib/libgate.so; echo; grep -o '^echo .' bin/gate"
_CAN = """
ip link add vcan0 type vcan && ip link set vcan0 up
python3 -c 'import socket
ends = [socket.socket(socket.AF_CAN, socket.SOCK_RAW, socket.CAN_RAW) for _ in "ab"]
for end in ends: end.bind(("vcan0",))
ends[0].send(bytes(4) + b"\\5\\0\\0\\0hello\\0\\0\\0")
print(ends[1].recv(16)[8:13].decode())'
"""
_WIFI = """
modprobe mac80211_hwsim radios=2 && udevadm settle
cat >/etc/wpa_supplicant/wpa_supplicant-wlan0.conf
cd /etc/wpa_supplicant
sed 's/^}/mode=2\\nfrequency=2412\\n}/' wpa_supplicant-wlan0.conf >wpa_supplicant-wlan1.conf
systemctl start wpa_supplicant@wlan1 wpa_supplicant@wlan0
"""


@dataclass(frozen=True, slots=True)
class Vendor:
    """The directory with a clone of the base, the product, and the device's disk."""

    context: Context
    directory: Path

    @property
    def product(self) -> Path:
        return self.directory / NAME

    def strake(self, *words: object, place: Path | None = None, check: bool = True) -> str:
        """Run a command, by default in the product, and return all that it prints."""
        argv = [str((place or self.product) / "strake"), *map(str, words)]
        log = self.context.log
        log(f"strake {' '.join(map(str, words))}")
        base = vendor_environment()
        done = proc.run(argv, base=base, cwd=place or self.product, on_line=log, check=check)
        return done.text + done.stderr.decode(errors="replace")

    def git(self, *words: str | Path) -> None:
        """Run git in the clone of the base."""
        proc.run(["git", "-C", self.directory / "base", *words], base=vendor_environment())

    def version(self, number: int) -> Version:
        """Return the version under which a release was cut."""
        return parse_version((self.directory / f"version-{number}").read_text())

    def cut(self, number: int) -> None:
        """Publish a release in alpha. From release 1 on, its base is this tree's commit."""
        if number:
            self.git("fetch", "--force", repo_root(), "HEAD:under-test")
            self.strake("base", "update", "under-test")
        sources.write_release(self.product, number)
        self.strake("lock", "--keep-versions")
        tree = WorkTree(self.product)
        if changed := tree.uncommitted():
            tree.commit(f"Make release {number}", *map(Path, changed))
        self.strake("cut", "alpha")
        version = load_version(self.product / "version.toml")
        (self.directory / f"version-{number}").write_text(str(version))

    def setup(self, *hardware: str) -> machines.UpdateSetup:
        """Return the device, whose port for USB is empty. `hardware` are arguments of QEMU."""
        hardware += ("-smbios", f"type=1,serial={_SERIAL}", "-device", "qemu-xhci,id=ports")
        repository = self.product / "dist/repository"
        (disk,) = repository.glob(f"targets/alpha/{self.version(0)}/*.raw.zst")
        return self.context.update_setup(
            Image(disk, None, None, None, ""),
            server=self.context.serve(repository, load_brand(self.product).root.read_bytes()),
            cpus=1,
            disk_size=6144,
            directory=self.directory,
            qemu_args=hardware,
        )

    @contextmanager
    def device(self, *, fresh: bool = False) -> Iterator[VirtualMachine]:
        """Boot the device, and shut it down at the end."""
        with self.setup().machine(fresh=fresh) as machine:
            machines.wait_booted(machine)
            yield machine
            machine.shutdown()

    def expect_release(self, machine: VirtualMachine, number: int, history: str) -> None:
        """Check that the device has a release's files, and the log of all releases so far."""
        machines.expect_version(machines.version(machine), self.version(number))
        files = "lib: libgate.so libgate.so.{0} plugins: plugin{0} library{0} echo {0}"
        expect_output(machine, _FILES, files.format(number))
        expect_output(
            machine, "systemctl is-active gate; uniq /opt/gate/logs/log", f"active {history}"
        )
        self.context.log(f"the device has the files of release {number}, and the log {history}")


def run(context: Context, directory: Path | None = None) -> None:
    """Run the scenario. In a `directory` of an earlier run, the finished steps are not repeated."""
    vendor = Vendor(context, directory or context.work)
    vendor.directory.mkdir(parents=True, exist_ok=True)
    progress = vendor.directory / "finished.json"
    finished = json.loads(progress.read_bytes()) if progress.exists() else []
    for title, step in _STEPS.items():
        context.log(f"== {title}{' (finished earlier)' if title in finished else ''}")
        if title not in finished:
            step(vendor)
            finished.append(title)
            progress.write_text(json.dumps(finished))


def _create(vendor: Vendor) -> None:
    if not WorkTree(repo_root()).resolve(EARLIER_BASE):
        raise CannotRun(f"this clone lacks the commit {EARLIER_BASE}", "fetch the whole history")
    base = vendor.directory / "base"
    base.mkdir(exist_ok=True)
    vendor.git("clone", "--quiet", "--no-checkout", repo_root(), ".")
    vendor.git("checkout", "--quiet", EARLIER_BASE)
    options = ("--sources", base, "--flavor", "metal", "--format", "iso")
    vendor.strake("product", "new", vendor.product, *options, place=base)
    vendor.strake("keys", "init", "--generate")
    vendor.strake("keys", "sign", "--all")
    vendor.strake("brand", "secure-boot", NAME)


def _first_update(vendor: Vendor) -> None:
    with vendor.device(fresh=True) as machine:
        vendor.expect_release(machine, 0, "0")
        machines.update(machine, vendor.version(1))
        machines.reboot(machine)
        vendor.expect_release(machine, 1, "0 1")


def _show_logo(vendor: Vendor) -> None:
    screen = vendor.directory / "screen.ppm"
    with vendor.setup("-device", "VGA,romfile=").machine() as machine:

        def has_logo() -> bool:
            machine.monitor.hmp(f'screendump "{screen}"')
            return screen.read_bytes().count(b"\xff\0\0" * sources.LOGO_SIDE) == sources.LOGO_SIDE

        wait_until(has_logo, "the screen shows the logo", machines.UPDATE_TIMEOUT_S, interval=0.2)


def _use_hardware(vendor: Vendor) -> None:
    with vendor.device() as machine:
        expect_output(machine, "hostname", f"{NAME}-{_SERIAL.lower()}")
        expect_output(machine, _CAN, "hello")
        succeed(machine, _WIFI, sources.WIFI)
        retry(machine, "journalctl -b -u wpa_supplicant@wlan0 | grep CTRL-EVENT-CONNECTED", 300)
        succeed(machine, "ls /usr/lib/firmware/zd1211/*; cat /usr/lib/firmware/regulatory.db | wc")
        where = "-c 'import yaml; print(yaml.__file__.split(\"/\")[4], yaml.__with_libyaml__)'"
        expect_output(
            machine, f"python3 {where}; python3 -s {where}", "wheels True dist-packages True"
        )
        script = "read -r word </app/plugins/plugin1; echo $word >/app/logs/from-container"
        succeed(machine, f"{SHELL_IMAGE}\npodman run --rm -v /opt/gate:/app shell sh -c '{script}'")
        expect_output(machine, "cat /opt/gate/logs/from-container", "plugin")
        expect_no_denials(machine)


def _update_and_roll_back(vendor: Vendor) -> None:
    with vendor.device() as machine:
        machines.update(machine, vendor.version(2))
        machines.reboot(machine)
        vendor.expect_release(machine, 2, "0 1 2")
        succeed(machine, "strakectl rollback")
        machines.reboot(machine)
        vendor.expect_release(machine, 1, "0 1 2 1")


def _update_from_stick(vendor: Vendor) -> None:
    export = vendor.context.work / "export"
    stick = vendor.context.work / "stick.img"
    vendor.strake("export", "oci", export, "--channel", "alpha", "--updates-only")
    with stick.open("wb") as image:
        image.truncate(4 << 30)
    write_stick(stick, export)
    shutil.rmtree(export)
    with vendor.device() as machine:
        mark = machine.console.mark()
        machine.monitor.hmp(f"drive_add 0 if=none,id=stick,format=raw,readonly=on,file={stick}")
        machine.monitor.hmp("device_add usb-storage,drive=stick,bus=ports.0")
        machine.console.wait_for(
            "The USB stick can be removed", machines.UPDATE_TIMEOUT_S, since=mark
        )
        machines.reboot(machine)
        vendor.expect_release(machine, 3, "0 1 2 1 3")
        retry(machine, "journalctl -b -u 'usb-update@*' | grep 'is the newest release'", 300)
        expect_no_denials(machine)


def _promote(vendor: Vendor) -> None:
    vendor.strake("promote", vendor.version(0), "alpha", "stable", *_WAIVE_ALL)
    report = vendor.strake("promote", vendor.version(3), "alpha", "stable")
    expect_in("passed: keys, boot, update", report)


def _refuse(vendor: Vendor) -> None:
    report = vendor.strake("promote", vendor.version(sources.BAD), "alpha", "stable", check=False)
    expect_in("is not qualified for stable", report)
    expect("update: failed" in report and "boot: failed" not in report, "only `update` must fail")


_STEPS: dict[str, Callable[[Vendor], object]] = {
    "an earlier base creates the product": _create,
    "it builds release 0": partial(Vendor.cut, number=0),
    "this base builds release 1": partial(Vendor.cut, number=1),
    "the shipped device takes release 1": _first_update,
    "it shows the logo": _show_logo,
    "it has a name, CAN, Wi-Fi, a wheel and a container": _use_hardware,
    "release 2 is cut": partial(Vendor.cut, number=2),
    "the device takes it, and rolls back": _update_and_roll_back,
    "release 3 is cut": partial(Vendor.cut, number=3),
    "it comes on a USB stick": _update_from_stick,
    "it enters stable": _promote,
    "release 4 is cut": partial(Vendor.cut, number=sources.BAD),
    "it is refused for stable": _refuse,
    "release 3 is reproducible": lambda vendor: vendor.strake("reproduce", vendor.version(3)),
}

"""The scripts of os/modules below a temporary root, and what `strakectl health` makes of it."""

import hashlib
import os
import re
import shutil
import struct
import subprocess
import uuid
from pathlib import Path

import pytest

from services.health import kernel_modules
from services.lib.secureboot.firmware import DATABASES, GLOBAL, SHIM
from tools.module_settings import Driver
from tools.modules.install_step import LISTS, module_list
from tools.modules.modinfo import read
from tools.modules.testkit import RELEASE, module

SCRIPTS = Path(__file__).resolve().parents[2] / "os/modules/overlay/usr/lib/strake"
LOADER, CHECK = "load-kernel-modules", "health.d/40-kernel-modules"
CERTIFICATE = b"a certificate"
KEY_LINE = "1c I------ 1 perm 1f010000 0 0 asymmetri Acme Secure Boot: 00ab12: X509.rsa []\n"
MODPROBE = """#!/bin/sh
cd {top}
[ -e "errors/$3" ] || {{ mkdir -p "sys/module/$3"; exec touch "sys/module/$3/initstate"; }}
echo "modprobe: ERROR: could not insert '$3': $(cat "errors/$3")" >&2
exit 1
"""
REJECTED = "Key was rejected by service"


class Machine:
    def __init__(self, top):
        self.top = top
        for name in (LOADER, CHECK):
            text = (SCRIPTS / name).read_text()
            moved = re.sub(r"(?<![\w}*/])/(?=(etc|proc|run|sys|usr|var)/)", f"{top}/", text)
            self.write(f"usr/lib/strake/{name}", moved)
        self.write("bin/modprobe", MODPROBE.format(top=top))
        self.write("bin/udevadm", "#!/bin/sh\n")
        self.write("proc/keys", KEY_LINE)
        self.write("proc/sys/kernel/osrelease", f"{RELEASE}\n")
        self.write("sys/bus/pci/devices/0/uevent", "DRIVER=\nMODALIAS=pci:v00001AF4d01\n")
        (top / "var/lib/strake").mkdir(parents=True)
        self.ship("image", {"fan": (), "idle": ("pci:v00008086d*",)})

    def write(self, path, content=""):
        (self.top / path).parent.mkdir(parents=True, exist_ok=True)
        (self.top / path).write_bytes(content if isinstance(content, bytes) else content.encode())
        (self.top / path).chmod(0o755)

    def ship(self, part, aliases, key="00ab12"):
        driver = Driver("d", load=("fan",))
        modules = [
            read(driver, f"{name}.ko", module(name, *(f"alias={each}" for each in patterns)))
            for name, patterns in aliases.items()
        ]
        fingerprint = hashlib.sha256(CERTIFICATE).hexdigest()
        self.write(f"{LISTS}/{part}", module_list(modules, {"d": {"load": []}}, key, fingerprint))

    def run(self, name):
        env = {"PATH": f"{self.top}/bin:{os.defpath}"}
        script = self.top / "usr/lib/strake" / name
        return subprocess.run([script], env=env, check=False).returncode

    def boot(self):
        shutil.rmtree(self.top / "sys/module", ignore_errors=True)
        return self.run(LOADER)

    def lose_key(self):
        self.write("proc/keys", KEY_LINE.replace("00ab12", "ff00ab12"))
        self.write("errors/fan", REJECTED)

    def set_variable(self, name, vendor, value):
        self.write(f"sys/firmware/efi/efivars/{name}-{vendor}", b"\6\0\0\0" + value)

    def loaded(self):
        return {path.name for path in self.top.glob("sys/module/*")}

    def problems(self):
        return [each.message for each in kernel_modules.missing(self.top)]


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


def test_modules_are_loaded_by_setting_by_device_and_by_modules_load_d(machine):
    machine.ship("extension-x", {"card": ("usb:*", "pci:v00001AF4d0[0-2]*"), "a_b": (), "c": ()})
    machine.write("etc/modules-load.d/a.conf", "# c\n\n a-b\r\next4")
    machine.write("usr/lib/modules-load.d/c.conf", "c\n")
    (machine.top / "etc/modules-load.d/c.conf").symlink_to("/dev/null")
    assert machine.boot() == 0
    assert machine.loaded() == {"fan", "card", "a_b"}
    assert machine.problems() == []


def test_a_module_that_fails_is_reported_until_it_is_loaded(machine):
    machine.write("errors/fan", "No such device")
    assert (machine.boot(), machine.problems()) == (0, [])
    machine.write("errors/fan", "Invalid argument")
    assert machine.boot() == 1
    (message,) = machine.problems()
    assert message.endswith("fan cannot be loaded: could not insert 'fan': Invalid argument")
    machine.write("sys/module/fan/initstate")
    assert machine.problems() == []


@pytest.mark.parametrize(
    ("secure_boot", "enrolled", "words"),
    [
        (None, None, "which this firmware lacks"),
        (b"\0", None, "nor a machine owner key, and Secure Boot is off"),
        (b"\1", None, "nor a machine owner key$"),
        (b"\0", ("MokListRT", SHIM), "counts only with Secure Boot on"),
        (b"\0", ("db", DATABASES), "is enrolled, but the kernel did not take it"),
    ],
)
def test_a_missing_key_fails_no_unit_and_is_explained(machine, secure_boot, enrolled, words):
    machine.lose_key()
    if secure_boot:
        machine.set_variable("SecureBoot", GLOBAL, secure_boot)
    if enrolled:
        x509, size = uuid.UUID("a5c059a1-94e4-4aa7-87b5-ab155c2bf072"), 16 + len(CERTIFICATE)
        header = x509.bytes_le + struct.pack("<III", 28 + size, 0, size)
        machine.set_variable(*enrolled, header + bytes(16) + CERTIFICATE)
    assert machine.boot() == 0
    (message,) = machine.problems()
    assert re.search(f"^the kernel modules fan, idle cannot be loaded: .*{words}", message)


def test_an_unsigned_build_and_another_kernel_are_explained(machine):
    machine.ship("image", {"fan": ()}, key="")
    assert "lacks the signatures" in machine.problems()[0]
    machine.ship("extension-x", {"card": ()})
    machine.write("proc/sys/kernel/osrelease", "6.12.0\n")
    assert [each.partition(": ")[2] for each in machine.problems()] == [
        f"the extension x was built for Linux {RELEASE}"
    ]
    (machine.top / "usr/lib/strake" / LOADER).unlink()
    assert "needs the kernel of the metal flavor" in machine.problems()[0]


def test_an_update_is_rolled_back_only_if_it_takes_a_loaded_module_away(machine):
    trial = machine.top / "run/strake/boot-count"
    assert (machine.boot(), machine.run(CHECK)) == (0, 0)
    trial.touch()
    assert (machine.boot(), machine.run(CHECK)) == (0, 0)
    machine.write("errors/fan", "Unknown symbol in module")
    assert (machine.boot(), machine.run(CHECK), machine.run(CHECK)) == (1, 1, 1)
    machine.lose_key()
    assert (machine.boot(), machine.run(CHECK)) == (0, 1)
    trial.unlink()  # The owner has removed the key, and a later update must not mind that.
    assert (machine.boot(), machine.run(CHECK)) == (0, 0)
    trial.touch()
    assert (machine.boot(), machine.run(CHECK)) == (0, 0)

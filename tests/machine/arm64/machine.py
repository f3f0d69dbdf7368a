"""Provision an arm64 machine, use it, update it by a delta, and roll it back."""

import json
import ssl
from collections.abc import Collection
from dataclasses import replace

from services.lib.disk import partition_types
from services.lib.release.variants import ARM64
from services.lib.release.version import Version
from tests.harness.scenario import expect, expect_equal, machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import expect_no_denials, expect_output, output, retry
from tools.image.boot import key_lists
from tools.vm import Image, VirtualMachine
from tools.vm.spec import Bus

IMAGE = "os/image:arm64"
PARTS = ("provisioning", "container", "extension", "update")

_EXTENSION = "kubernetes"
"""The smallest extension with programs."""
_CONFIG = """\
variant: fcos
version: 1.5.0
passwd:
  users: [{name: operator}]
storage:
  luks:
    - name: data
      device: /dev/disk/by-id/virtio-data
      key_file: {inline: a passphrase}
      options: [--pbkdf=pbkdf2, --pbkdf-force-iterations=1000]
  filesystems:
    - {device: /dev/mapper/data, format: xfs, path: /var/data, with_mount_unit: true}
  files:
    - {path: /etc/hostname, contents: {inline: graviton}, overwrite: true}
    - {path: /var/data/secret, contents: {inline: kept on the encrypted disk}}
systemd:
  units:
    # Under emulation, an automatic check would install the update before the scenario measures it.
    - {name: update-engine.timer, mask: true}
    - name: greet.service
      enabled: true
      contents: |
        [Service]
        Type=oneshot
        RemainAfterExit=yes
        ExecStart=/bin/sh -c 'uname -m >/run/greeting'
        [Install]
        WantedBy=multi-user.target
"""
_IMPORT_IMAGE = (
    "tar -C / -c bin lib usr/bin/sh usr/bin/dash usr/bin/cat usr/bin/uname"
    " usr/lib/ld-linux-aarch64.so.1 usr/lib/aarch64-linux-gnu/ld-linux-aarch64.so.1"
    " usr/lib/aarch64-linux-gnu/libc.so.6 | podman import --quiet - localhost/tiny"
)
_PROCESS = "uname -m; cut=$(cat /proc/self/attr/current); cut=${cut#*:*:}; echo ${cut%%:*}"
_NO_DELTA = "downloading blocks instead"
_MAX_DELTA_BYTES = 1 << 20


def run(context: Context, parts: Collection[str]) -> None:
    """Run the named `PARTS` on one machine."""
    first = context.release(target=IMAGE)
    if "extension" in parts:
        image = context.subject.file(f"{IMAGE}-{_EXTENSION}", f"{_EXTENSION}.raw")
        first = replace(first, extensions={_EXTENSION: image})
    newer = first.successors(context.work, 1) if "update" in parts else []
    if newer or first.extensions:
        context.log(f"publish {', '.join(str(each.version) for each in (first, *newer))}")
        context.publish([first, *newer])
    config = context.work / "config.bu"
    config.write_text(_CONFIG)
    given = ("-fw_cfg", f"name=opt/org.strake/config,file={str(config).replace(',', ',,')}")
    setup = context.update_setup(context.image(IMAGE), cpus=1, disk_size=4096, qemu_args=given)
    with setup.with_disk("data", 512 << 20).machine("arm64", fresh=True) as machine:
        context.log(f"{machines.wait_booted(machine)} is running after {machine.now():.0f} s")
        retry(machine, "test -e /var/lib/strake/config/applied.json", interval=2)
        if "provisioning" in parts:
            with context.step("the config is applied, with an encrypted disk"):
                _check_system(machine)
                _check_config(machine)
        if "container" in parts:
            with context.step("a container runs, confined by SELinux"):
                output(machine, _IMPORT_IMAGE)
                script = f"podman run --rm localhost/tiny sh -c '{_PROCESS}'"
                expect_output(machine, script, "aarch64 container_t")
        if "extension" in parts:
            with context.step(f"the extension {_EXTENSION} works"):
                output(machine, f"strakectl extension enable {_EXTENSION}")
                retry(machine, "ctr version", interval=2)
        for release in newer:
            with context.step(f"update to {release.version} by a delta, and roll back"):
                _update(context, machine, first.version, release.version)
        expect_no_denials(machine)


def install(context: Context) -> None:
    """With Secure Boot on: boot the ISO from a USB stick, install on NVMe, and boot that."""
    iso = context.subject.file(f"{IMAGE}-iso", "system.iso")
    trusted = context.subject.secure_boot_certificate(context.work, IMAGE)
    microsoft = map(ssl.DER_cert_to_PEM_cert, key_lists.microsoft("db"))
    trusted.write_text("".join((trusted.read_text(), *microsoft)))
    setup = context.update_setup(context.image(IMAGE), cpus=1, secure_boot=trusted)
    stick = Image(iso, None, None, None, "", ARM64.architecture)
    live = replace(setup, image=stick, bus=Bus.USB, memory=2048).with_disk("system", 4 << 30)
    with live.machine("live", fresh=True) as machine:
        context.log(f"{machines.wait_booted(machine)} has booted from the ISO")
        context.log(output(machine, "coreos-install -d /dev/disk/by-id/virtio-system"))
    disk = replace(setup.image, disk=setup.directory / "system.raw")
    with replace(setup, image=disk, bus=Bus.NVME).machine("installed", fresh=True) as machine:
        context.log(f"{machines.wait_booted(machine)} has booted from NVMe")
        _check_system(machine)
        facts = json.loads(output(machine, "strakectl secure-boot --json"))
        found = (facts["state"], facts["key"]["enrolled"], facts["next_step"])
        expect_equal(found, ("on", "db", None), "the state of Secure Boot")


def _check_system(machine: VirtualMachine) -> None:
    for script, expected in (
        ("cat /sys/fs/selinux/enforce", "1"),
        ("grep -o '\\[.*\\]' /sys/kernel/security/lockdown", "[integrity]"),
        ("cat /proc/sys/kernel/tainted", "0"),
        ("ldconfig -p | grep -c 'libc.so.6 (libc6,AArch64)'", "1"),
        (
            "lsblk -dno PARTTYPE /dev/disk/by-partlabel/ROOT-B",
            str(partition_types.ROOT[ARM64.architecture]),
        ),
    ):
        expect_output(machine, script, expected)


def _check_config(machine: VirtualMachine) -> None:
    retry(machine, "systemctl is-active greet.service var-data.mount", interval=2)
    for script, expected in (
        ("hostname; id -un operator; cat /run/greeting", "graviton operator aarch64"),
        ("lsblk -dno TYPE /dev/mapper/data", "crypt"),
        ("cat /var/data/secret", "kept on the encrypted disk"),
    ):
        expect_output(machine, script, expected)


def _update(context: Context, machine: VirtualMachine, old: Version, new: Version) -> None:
    preview = json.loads(output(machine, f"strakectl update --to {new} --dry-run --json"))
    context.log(machines.update(machine, new))
    journal = output(machine, "journalctl --boot --unit update-engine.service --output cat")
    is_delta = preview["exact"] and 0 < preview["bytes"] < _MAX_DELTA_BYTES
    expect(is_delta and _NO_DELTA not in journal, f"no delta: {preview}\n{journal}")
    context.log(f"the delta has {preview['bytes']:,} bytes")
    machines.expect_version(machines.reboot(machine), new)
    _check_config(machine)
    context.log(f"{new} is running; {output(machine, 'strakectl rollback')}")
    machines.expect_version(machines.reboot(machine), old)
    _check_config(machine)
    context.log(f"{old} is back")

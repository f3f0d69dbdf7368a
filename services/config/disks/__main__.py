"""The command line of `strakectl disk`."""

from __future__ import annotations

import argparse
import json
import os
import signal
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from services.config.disks import actions, devices
from services.config.disks.devices import Device
from services.config.disks.host import Host
from services.config.disks.rules import Layout
from services.config.encryption import cryptsetup
from services.config.errors import ConfigError
from services.lib.cli.exits import report_errors
from services.lib.cli.table import table_lines
from services.lib.text.sizes import lsblk_size


@report_errors(subject="the disk")
def main(arguments: Sequence[str], host: Host | None = None) -> int:
    """Run a command, and return the exit status."""
    options = _parser().parse_args(arguments or ["list"])
    if options.command != "list" and os.geteuid():
        raise ConfigError("this command requires root", "run it with sudo")
    result, lines = _dispatch(options, host or Host())
    print(json.dumps(result, indent=1) if options.json else "\n".join(lines))
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="strakectl disk", allow_abbrev=False)
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")

    def command(name: str, summary: str) -> argparse.ArgumentParser:
        sub = commands.add_parser(name, help=summary, description=summary, allow_abbrev=False)
        sub.add_argument("--json", action="store_true", help="print JSON")
        if name != "list":
            sub.add_argument("device", help="a disk or a partition, such as /dev/sdb")
            text = "fail unless the device has this fingerprint from `list --json`"
            sub.add_argument("--expect", default="", metavar="FINGERPRINT", help=text)
        return sub

    command("list", "list the disks and what is on them")
    erase = command("format", "erase a device, and create an ext4 file system on it")
    erase.add_argument("--mount", default="", metavar="PATH", help="mount it, also at every boot")
    erase.add_argument("--label", default="", help="the label of the file system")
    text = "encrypt it, and unlock it at boot with a key file or the TPM"
    erase.add_argument("--encrypt", choices=("key", "tpm"), default="", help=text)
    erase.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    mount = command("mount", "mount a file system, now and at every boot")
    mount.add_argument("path", help="an empty or new directory, such as /var/mnt/data")
    join = command("mirror", "erase a disk, and let it replace a lost half of the mirrored disk")
    join.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    command("unmount", "unmount a file system, and no longer mount it at boot")
    return parser


def _dispatch(options: argparse.Namespace, host: Host) -> tuple[object, list[str]]:
    """Run a command. Return its result for --json, and as lines of text."""
    match options.command:
        case "list":
            layout = host.layout()
            layout = replace(layout, disks=[d for d in layout.disks if not d.is_merged_image])
            disks = [as_json(layout, disk) for disk in layout.disks]
            has_tpm = host.path(str(cryptsetup.TPM)).exists()
            return {"disks": disks, "tpm": has_tpm}, _table(layout)
        case "format":
            result = _format(options, host)
            lines = [f"{result['device']} has a new ext4 file system."]
            if result["mount"]:
                lines.append(f"It is mounted on {result['mount']}, now and at every boot.")
            return result, lines
        case "mirror":
            expect = options.expect
            if not options.yes:
                expect = _confirm(actions.check_mirror(host, options.device, expect))
            signal.signal(signal.SIGHUP, signal.SIG_IGN)
            result = actions.join_mirror(host, options.device, expect)
            return result, [
                f"{result['device']} has joined the mirror.",
                "It can boot the machine alone once it is rebuilt; see: strakectl health",
            ]
        case "mount":
            result = actions.mount(host, options.device, options.path, options.expect)
            return result, [f"{result['device']} is mounted on {result['mount']}, also at boot."]
        case _:
            result = actions.unmount(host, options.device, options.expect)
            return result, [f"{result['device']} is no longer mounted, now or at boot."]


def _format(options: argparse.Namespace, host: Host) -> dict[str, str]:
    request = actions.Format(
        options.device, options.label, options.encrypt, options.mount, options.expect
    )
    if not options.yes:
        request = replace(request, expect=_confirm(actions.check_format(host, request)))
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # a lost connection must not stop it halfway

    def show_key(key: str) -> None:
        if not options.json:
            print(f"Store its recovery key elsewhere: {key}", flush=True)

    return actions.format_device(host, request, lambda step: print(step, file=sys.stderr), show_key)


def _confirm(device: Device) -> str:
    """Ask before a device is erased. Return the fingerprint of what the user has seen."""
    question = f"This permanently erases all data on {device.path}:"
    print(question, *_table(Layout([device])), "Type yes to continue: ", sep="\n", file=sys.stderr)
    if sys.stdin.readline().strip() != "yes":
        raise ConfigError("cancelled: nothing was erased", "--yes skips the confirmation")
    return device.fingerprint


def as_json(layout: Layout, device: Device) -> dict[str, Any]:
    """Describe a device for `list --json`.

    `refused` gives for each action the reason why it is impossible, or null if it is possible.
    `at_boot` lists the mount points at which the device is mounted at every boot. It is empty for
    the system disk and the devices on it, which have `system` set.
    """
    names = (
        *("path", "type", "size", "model", "serial", "content", "label", "partition_label"),
        *("uuid", "used", "available", "mounts", "system", "read_only", "fingerprint"),
    )
    return {name: getattr(device, name) for name in names} | {
        "at_boot": _boot_mounts(layout, device),
        "locked": device.is_locked,
        "refused": {
            "format": layout.why_not_format(device) or None,
            "mount": layout.why_not_mount(device) or None,
            "unmount": layout.why_not_unmount(device) or None,
        },
        "children": [as_json(layout, child) for child in device.children],
    }


def _boot_mounts(layout: Layout, device: Device) -> list[str]:
    return [] if device.system else [entry.target for entry in layout.mount_entries(device)]


def _table(layout: Layout) -> list[str]:
    rows = [("DEVICE", "SIZE", "CONTENT", "LABEL", "USED", "MOUNTED ON")]
    rows += [row for disk in layout.disks for row in _rows(layout, disk, 0)]
    return table_lines(rows)


def _rows(
    layout: Layout, device: Device, depth: int
) -> Iterator[tuple[str, str, str, str, str, str]]:
    """Yield the table rows of a device and of the devices on it, indented by `depth`.

    The last column shows one mount point. If the device is not mounted now, it shows where the
    device would be mounted at boot.
    """
    content = "LUKS" if device.content == devices.LUKS else device.content
    if device.is_locked:
        content += ", locked"
    boot_mounts = [f"{target} (not mounted)" for target in _boot_mounts(layout, device)]
    label = device.label or device.partition_label
    yield (
        "  " * depth + device.path,
        lsblk_size(device.size),
        "system disk" if device.system and not depth else content or "-",
        (label if label.isprintable() else repr(label)) or "-",
        "-" if device.used is None else lsblk_size(device.used),
        next(iter((*device.mounts, *boot_mounts)), "-"),
    )
    for child in device.children:
        yield from _rows(layout, child, depth + 1)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

"""Encrypt additional disks by key file, TPM and Tang, against Debian's Tang server."""

import base64
import hashlib
import json
import socket
import socketserver
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from tests.harness.scenario import ScenarioError
from tests.harness.scenario.shell import output, retry
from tests.harness.servers import in_thread
from tests.storage.encrypted_machine import (
    PARTITION,
    SECRET_FILE,
    EncryptedMachine,
    contains,
    wait_console,
)
from tools.vm import Programs, VirtualMachine
from tools.vm.spec import HostServer

_SECRET = "the secret on a data disk"
_PASSPHRASE = "the passphrase of STATE"
_PARTITION_MIB = 48


class TangServer(socketserver.ThreadingTCPServer):
    """Runs tangd for each connection to a loopback port, unless `unplugged` is set."""

    unplugged = False

    def __init__(self, programs: Programs, keys: Path) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        keys.mkdir()
        self.server_port = self.server_address[1]
        self._argv = programs.argv("tangd", keys)
        subprocess.run(self._argv, input=b"GET /adv HTTP/1.1\r\n\r\n", capture_output=True)
        found = (json.loads(path.read_text()) for path in keys.glob("*.jwk"))
        signing = next(key for key in found if "sign" in key["key_ops"])
        members = {name: signing[name] for name in ("crv", "kty", "x", "y")}
        digest = hashlib.sha256(json.dumps(members, separators=(",", ":")).encode()).digest()
        self.thumbprint = base64.urlsafe_b64encode(digest).decode().rstrip("=")

    def finish_request(self, request: object, client_address: object) -> None:
        """Hand a connection to tangd, as inetd would."""
        if not self.unplugged and isinstance(request, socket.socket):
            fd = request.fileno()
            subprocess.run(self._argv, stdin=fd, stdout=fd, stderr=subprocess.DEVNULL)


@contextmanager
def serve_tang(programs: Programs, keys: Path) -> Iterator[TangServer]:
    """Run a Tang server with new keys in the directory `keys`."""
    with TangServer(programs, keys) as server, in_thread(server):
        yield server


def run_disks(host: EncryptedMachine, tang: TangServer) -> None:
    """Provision one volume of each kind, reboot, and boot again while Tang is down."""
    servers = [{"url": f"http://{HostServer.ADDRESS}", "thumbprint": tang.thumbprint}]
    volumes: dict[str, dict[str, object]] = {
        "generated": {},
        "given": {"key_file": {"inline": "a passphrase"}, "options": ["--iter-time=100"]},
        "tpm": {"clevis": {"tpm2": True}, "discard": True},
        "tang": {"clevis": {"tang": servers}, "label": "by tang"},
        "tpm-and-tang": {"clevis": {"tang": servers, "tpm2": True, "threshold": 2}},
    }
    disk = host.setup.directory / "data.raw"
    with disk.open("wb") as file:
        file.truncate((_PARTITION_MIB * len(volumes) + 4) << 20)
    device = "virtio-blk-pci,drive=data,serial=data"
    drive = ("-drive", f"if=none,id=data,format=raw,file={disk}", "-device", device)
    setup = replace(host.setup, server=tang, qemu_args=drive)
    host = replace(host, setup=setup, name="disks", config=_config(volumes))

    def all_readable(machine: VirtualMachine) -> bool:
        mounts = [f"/var/mnt/{name}" for name in volumes]
        try:
            retry(machine, "\n".join(f"mountpoint {mount}" for mount in mounts), interval=1)
        except ScenarioError as error:
            host.context.log(error.message)
            return False
        return all(output(machine, f"cat {mount}/secret || :") == _SECRET for mount in mounts)

    with host.machine(fresh=True) as machine:
        host.wait_booted(machine)
        retry(machine, "test -e /var/lib/strake/config/applied.json")
        host.context.check(all_readable(machine), f"the first boot encrypts {', '.join(volumes)}")
        host.check_intact(machine, "it encrypts STATE as an entry of storage.luks")
        keys = output(machine, "ls /etc/luks").split()
        host.context.check(keys == ["generated", "given"], "only the key files are stored")
        command = f"sudo cryptsetup open --test-passphrase --key-file=- {PARTITION}"
        result = machine.ssh(command, stdin=_PASSPHRASE.encode(), check=False)
        host.context.check(not result.returncode, "STATE accepts its key file")
        host.reboot(machine)
        host.context.check(all_readable(machine), "all of them are unlocked after a reboot")
        host.context.check(
            "discards" in output(machine, "cryptsetup status state"), "STATE allows discard"
        )
        host.power_off(machine, _PASSPHRASE)
    host.context.check(
        not contains(disk, _SECRET), "nor is the volumes' content found in their disk"
    )

    tang.unplugged = True
    with host.machine() as machine:
        wait_console(machine, "Logins are allowed")
        machine.wait_ssh()
        is_locked = "tang" not in output(machine, "ls /dev/mapper")
        host.context.check(is_locked, "without Tang, its volumes stay locked, and logins work")
        tang.unplugged = False
        host.context.check(all_readable(machine), "they are unlocked when Tang returns")


def _config(volumes: dict[str, dict[str, object]]) -> dict[str, object]:
    partitions = [{"label": name, "size_mib": _PARTITION_MIB} for name in volumes]
    state = {"key_file": {"inline": _PASSPHRASE}, "discard": True}
    files = [
        {"path": f"/var/mnt/{name}/secret", "contents": {"inline": _SECRET}} for name in volumes
    ]
    storage = {
        "disks": [{"device": "/dev/disk/by-id/virtio-data", "partitions": partitions}],
        "luks": [
            {"name": name, "device": f"/dev/disk/by-partlabel/{name}", **settings}
            for name, settings in {"root": state, **volumes}.items()
        ],
        "filesystems": [
            {
                "device": f"/dev/mapper/{name}",
                "format": "ext4",
                "path": f"/var/mnt/{name}",
                "with_mount_unit": True,
            }
            for name in volumes
        ],
        "files": [SECRET_FILE, *files],
    }
    return {"storage": storage}

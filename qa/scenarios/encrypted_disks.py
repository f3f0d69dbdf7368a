"""Encrypt additional disks by key file, TPM and Tang, against Debian's Tang server."""

from __future__ import annotations

import base64
import hashlib
import json
import socket
import socketserver
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from qa.scenarios.encryption import NAME, contains, expect, root, with_config
from qa.scenarios.update import Log, UpdateSetup, reboot, wait_booted
from tools.vm import Machine, Programs
from tools.vm.prompt import wait_login
from tools.vm.spec import HostServer

_SECRET = "the secret on a data disk"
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
    with TangServer(programs, keys) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True)
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


def run_disks(setup: UpdateSetup, tang: TangServer, log: Log) -> None:
    """Provision one volume of each kind, reboot, and boot again while Tang is down."""
    servers = [{"url": f"http://{HostServer.ADDRESS}", "thumbprint": tang.thumbprint}]
    volumes: dict[str, dict[str, object]] = {
        "generated": {},
        "given": {"key_file": {"inline": "a passphrase"}, "options": ["--iter-time=100"]},
        "tpm": {"clevis": {"tpm2": True}, "discard": True},
        "tang": {"clevis": {"tang": servers}, "label": "by tang"},
        "tpm-and-tang": {"clevis": {"tang": servers, "tpm2": True, "threshold": 2}},
    }
    disk = setup.directory / "data.raw"
    with disk.open("wb") as file:
        file.truncate((_PARTITION_MIB * len(volumes) + 4) << 20)
    device = "virtio-blk-pci,drive=data,serial=data"
    drive = ("-drive", f"if=none,id=data,format=raw,file={disk}", "-device", device)
    setup = with_config(replace(setup, server=tang, qemu_args=drive), _config(volumes))

    def all_readable(machine: Machine) -> bool:
        wait = "for n in $(seq 120); do mountpoint -q /var/mnt/{0} && break; sleep 1; done"
        script = "\n".join(f"{wait.format(n)}; cat /var/mnt/{n}/secret; echo" for n in volumes)
        return root(machine, script).splitlines() == [_SECRET] * len(volumes)

    with setup.machine(NAME, fresh=True) as machine:
        wait_booted(machine)
        root(machine, "until [ -e /var/lib/strake/config/applied.json ]; do sleep 1; done")
        expect(all_readable(machine), f"the first boot encrypts {', '.join(volumes)}", log)
        keys = root(machine, "ls /etc/luks").split()
        expect(keys == ["generated", "given"], "only the key files are stored", log)
        reboot(machine)
        expect(all_readable(machine), "all of them are unlocked after a reboot", log)
        machine.shutdown()
    expect(not contains(disk, _SECRET), "their content is not found in the disk file", log)

    tang.unplugged = True
    with setup.machine(NAME) as machine:
        wait_login(machine, pattern="Logins are allowed")
        machine.wait_ssh()
        is_locked = "tang" not in root(machine, "ls /dev/mapper")
        expect(is_locked, "without Tang, its volumes stay locked, and logins work", log)
        tang.unplugged = False
        expect(all_readable(machine), "they are unlocked when Tang returns", log)


def _config(volumes: dict[str, dict[str, object]]) -> dict[str, object]:
    partitions = [{"label": name, "size_mib": _PARTITION_MIB} for name in volumes]
    storage = {
        "disks": [{"device": "/dev/disk/by-id/virtio-data", "partitions": partitions}],
        "luks": [
            {"name": name, "device": f"/dev/disk/by-partlabel/{name}", **settings}
            for name, settings in volumes.items()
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
        "files": [
            {"path": f"/var/mnt/{name}/secret", "contents": {"inline": _SECRET}} for name in volumes
        ],
    }
    return {"storage": storage}

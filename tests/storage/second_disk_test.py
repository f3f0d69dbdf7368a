"""A config partitions a second disk, and writes a remote file to it."""

from pathlib import Path

from tests.harness.mocks.clouds.service import MockResponse, serve_metadata
from tests.plugins.machines import Boot, log_in, root
from tools.vm import Credential, VirtualMachine
from tools.vm.spec import HostServer

PROVISIONING_DONE = "systemctl show -P SubState strake-config | grep -qE 'exit|fail'"
WITH_A_DISK = """\
variant: flatcar
version: 1.0.0
storage:
  disks:
  - device: /dev/disk/by-id/virtio-data
    wipe_table: true
    partitions: [{label: data, number: 2, size_mib: 16}]
  filesystems:
  - {device: /dev/disk/by-partlabel/data, format: ext4, path: /mnt/data, with_mount_unit: true}
  files:
  - {path: /mnt/data/log, append: [{source: "%s"}]}
  - {path: /etc/sysctl.d/own.conf, contents: {inline: vm.swappiness=7}}
"""


def _appended(machine: VirtualMachine) -> str:
    machine.ssh(f"until {PROVISIONING_DONE}; do sleep 0.2; done")
    assert root(machine, "strakectl config status") == "machine: applied"
    machine.ssh("while systemctl list-jobs | grep -q mnt-data; do sleep 0.2; done")
    return root(machine, "cat /var/mnt/data/log")


def test_remote_file_on_a_second_disk(boot: Boot, tmp_path: Path) -> None:
    disk = tmp_path / "data.raw"
    disk.write_bytes(bytes(32 << 20))
    drive = f"if=none,id=data,format=raw,file={disk}"
    extra = ("-drive", drive, "-device", "virtio-blk-pci,drive=data,serial=data")
    with serve_metadata(lambda *_: MockResponse(b"fetched ")) as service:
        server = HostServer(service.server_port)
        given = (Credential("strake.user-data", (WITH_A_DISK % server.url).encode()),)
        with boot("disk", direct=True, extra=extra, server=server, credentials=given) as machine:
            log_in(machine)
            assert _appended(machine) == "fetched"
            # Applying the config again rewrites the partition table but keeps the file system.
            root(machine, "systemctl disable --now mnt-data.mount")
            root(machine, "rm /var/lib/strake/config/applied.json")
            root(machine, "systemctl restart strake-config")
            assert _appended(machine) == "fetched fetched"
            assert root(machine, "sysctl -n vm.swappiness") == "7"

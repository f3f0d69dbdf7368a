"""coreos-install writes the running OS to a second disk, which then boots on its own."""

from pathlib import Path

from tests.harness.disks import RawDisk
from tests.plugins.machines import Boot, log_in, root, wait_for_boot
from tools.vm import Programs

SIZE = 4 << 30
USER_DATA = b"#cloud-config\nhostname: installed\n"


def test_installed_disk_boots(boot: Boot, programs: Programs, tmp_path: Path) -> None:
    disk = tmp_path / "new.raw"
    with disk.open("wb") as new:
        new.truncate(SIZE)
    drive = f"if=none,id=new,format=raw,file={disk}"
    extra = ("-drive", drive, "-device", "virtio-blk-pci,drive=new,serial=new")
    with boot("installer", extra=extra) as machine:
        log_in(machine)
        machine.ssh("cat >user-data", stdin=USER_DATA)
        install = "sudo coreos-install -c user-data -d /dev/disk/by-id/virtio-"
        refused = machine.ssh(f"{install}none", check=False)
        assert refused.returncode == 1
        assert b"is not a block device" in refused.stderr
        brand = machine.ssh(". /etc/os-release && echo $ID").text.strip()
        assert f"installed {brand}" in machine.ssh(f"{install}new", timeout=900).text
    with boot("installed", disk=RawDisk(disk, programs)) as machine:
        log_in(machine)
        assert wait_for_boot(machine) == "running"
        assert root(machine, "hostname") == "installed"
        assert int(root(machine, "findmnt -bno SIZE /state")) > SIZE - (3 << 30)

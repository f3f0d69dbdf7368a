from services.lib.machine import mounts


def write(root, path, text=""):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_bytes(text.encode())


def test_what_is_configured_and_absent(tmp_path):
    fstab = """\ufeff# a comment\r
UUID="1" /srv/a\\040b/ ext4 nofail\r
LABEL=my\\040data\t/var/b ext4 defaults 0 0
/dev/sdc /var/c ext4 noauto
/dev/sdd /var/d ext4 nofail,x-systemd.automount
/var/swap none swap defaults
nas:/x /var/nas
"""
    write(tmp_path, "etc/fstab", fstab)
    (tmp_path / "srv").symlink_to("var/srv")
    for name, more in (("var-e", ""), ("var-f", "[Unit]\nConditionHost=x\n")):
        unit = f"[Mount]\nWhat=/dev/sde\nWhere=/{name.replace('-', '/')}\n{more}"
        write(tmp_path, f"etc/systemd/system/{name}.mount", unit)
        write(tmp_path, f"etc/systemd/system/local-fs.target.requires/{name}.mount")
    write(tmp_path, "etc/systemd/system/local-fs.target.wants/mnt.mount")
    write(
        tmp_path, "proc/self/mountinfo", "1 0 8:1 / /var/srv/a\\040b rw shared:1 - ext4 /dev/a rw\n"
    )
    assert mounts.configured(tmp_path)[0] == ("/var/srv/a b", "/dev/disk/by-uuid/1", "/etc/fstab")
    assert mounts.absent(tmp_path) == [
        ("/var/b", "/dev/disk/by-label/my\\x20data", "/etc/fstab"),
        ("/var/nas", "nas:/x", "/etc/fstab"),
        ("/var/e", "/dev/sde", "var-e.mount"),
    ]

"""Volumes of the metal flavor in containers. The machine serves them to itself, on loopback."""

from tests.harness.scenario.machines import Log
from tests.harness.scenario.shell import expect_output, output
from tests.storage import metal_server as server
from tools.vm import VirtualMachine

_PREPARE = f"""\
{server.IMPORT_IMAGE}
mkdir -p /var/volumes && cd /var/volumes
truncate -s 400M iscsi.img nvme.img lvm.img
modprobe -a configfs nfsd iscsi_target_mod target_core_file nvmet-tcp nvme-tcp
mountpoint -q /sys/kernel/config || mount -t configfs configfs /sys/kernel/config
"""

# The image has no mountd, so this fills the kernel's caches of clients and exports itself.
_NFS = r"""
mkdir export && mount -t nfsd nfsd /proc/fs/nfsd
echo "nfsd 127.0.0.1 2147483647 local" >/proc/net/rpc/auth.unix.ip/channel
echo "local /var/volumes/export 2147483647 9218 65534 65534 0" >/proc/net/rpc/nfsd.export/channel
printf '%s\n' 'local 1 \x00000000 2147483647 /var/volumes/export' >/proc/net/rpc/nfsd.fh/channel
echo '-3 +4' >/proc/fs/nfsd/versions
echo 10 >/proc/fs/nfsd/nfsv4gracetime
echo 'tcp 2049' >/proc/fs/nfsd/portlist
echo 2 >/proc/fs/nfsd/threads
mount -t nfs4 127.0.0.1:/ mount
"""

_ISCSI = """
name=iqn.2026-01.org.example:trial
disk=/sys/kernel/config/target/core/fileio_0/disk
group=/sys/kernel/config/target/iscsi/$name/tpgt_1
mkdir -p $disk $group/lun/lun_0 $group/np/127.0.0.1:3260
printf %s fd_dev_name=$PWD/iscsi.img,fd_dev_size=419430400 >$disk/control
echo 1 >$disk/enable
echo 00000000-0000-4000-8000-000000000002 >$disk/wwn/vpd_unit_serial
ln -s $disk $group/lun/lun_0/disk
echo 0 | tee $group/attrib/authentication $group/attrib/demo_mode_write_protect
echo 1 | tee $group/attrib/generate_node_acls $group/enable
iscsiadm --mode discovery --type sendtargets --portal 127.0.0.1 --login
device=/dev/disk/by-path/ip-127.0.0.1:3260-iscsi-$name-lun-0
udevadm wait --timeout=120 $device
mkfs.xfs -q $device && mount $device mount
"""

# This adds a second path to the iSCSI disk, and then takes the first one away.
_MULTIPATH = r"""
name=iqn.2026-01.org.example:trial
mkdir /sys/kernel/config/target/iscsi/$name/tpgt_1/np/127.0.0.2:3260
printf '%s\n' 'defaults {' 'find_multipaths on' 'user_friendly_names yes' '}' >/etc/multipath.conf
systemctl start multipathd
iscsiadm --mode node --targetname $name --portal 127.0.0.2:3260,1 --op new
iscsiadm --mode node --targetname $name --portal 127.0.0.2 --login
udevadm wait --timeout=120 /dev/mapper/mpatha
mount /dev/mapper/mpatha mount && rm mount/file
iscsiadm --mode node --targetname $name --portal 127.0.0.1 --logout
"""

_NVME = """
target=/sys/kernel/config/nvmet/subsystems/trial port=/sys/kernel/config/nvmet/ports/1
mkdir -p $target/namespaces/1 $port
echo 1 >$target/attr_allow_any_host
printf %s $PWD/nvme.img >$target/namespaces/1/device_path
echo 00000000-0000-4000-8000-000000000001 >$target/namespaces/1/device_uuid
echo 1 | tee $target/namespaces/1/buffered_io $target/namespaces/1/enable
echo ipv4 >$port/addr_adrfam && echo tcp >$port/addr_trtype
echo 127.0.0.1 >$port/addr_traddr && echo 4420 >$port/addr_trsvcid
ln -s $target $port/subsystems/trial
nvme connect --transport tcp --traddr 127.0.0.1 --trsvcid 4420 --nqn trial
device=/dev/disk/by-id/nvme-uuid.00000000-0000-4000-8000-000000000001
udevadm wait --timeout=120 $device
mkfs.ext4 -q $device && mount $device mount
"""

_LVM = """
vgcreate --quiet trial "$(losetup --find --show lvm.img)"
lvcreate --quiet --size 200M --thinpool pool trial
lvcreate --quiet --virtualsize 1G --thin trial/pool --name thin
mkfs.ext4 -q /dev/trial/thin && mount /dev/trial/thin mount
"""

_VOLUMES = {
    "NFS": _NFS,
    "iSCSI": _ISCSI,
    "a multipath disk that has lost a path": _MULTIPATH,
    "NVMe over TCP": _NVME,
    "a thin LVM volume": _LVM,
}
_CONTAINER = "podman run --rm --network none -v /var/volumes/mount:/data localhost/tiny"


def use_volumes(machine: VirtualMachine, log: Log) -> None:
    """Mount each kind of volume, and write to it from a container. Raises StrakeError."""
    output(machine, f"{_PREPARE}mkdir mount")
    for name, script in _VOLUMES.items():
        output(machine, f"cd /var/volumes{script}")
        output(machine, f"{_CONTAINER} sh -c 'echo written >/data/file'")
        expect_output(machine, "cd /var/volumes; cat mount/file; umount mount; ls mount", "written")
        log(f"a container has written to {name}")

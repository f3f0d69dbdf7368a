"""The download options on the web pages, grouped by platform, with installation instructions."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from release.manifest import Artifact
from tools.formats.table import Format


@dataclass(frozen=True, slots=True)
class InstallMethod:
    """A way to install the system from one kind of artifact.

    Attributes:
        commands: shell commands. FILE stands for the artifact's name and DISK for the raw disk
            image's.
        instructions: HTML shown after the commands. If both are empty, the page shows the usage
            text from the table of image formats.
    """

    kind: str
    label: str
    commands: str = ""
    instructions: str = ""


@dataclass(frozen=True, slots=True)
class Platform:
    """A group of installation methods, shown as one card.

    The first method is shown expanded as the recommended one, unless `equal` is set. `short` is a
    one-word title for links.
    """

    short: str
    title: str
    about: str
    methods: tuple[InstallMethod, ...]
    equal: bool = False


PLATFORMS = (
    Platform(
        "QEMU",
        "Try it in a virtual machine",
        "Run it with QEMU on your own computer.",
        (
            InstallMethod(
                "qcow2",
                "QEMU, libvirt, Proxmox",
                "qemu-system-x86_64 -M q35 -accel kvm -accel tcg -m 2G -nographic"
                " -bios /usr/share/ovmf/OVMF.fd \\\n"
                "  -drive file=FILE,if=virtio"
                " -nic user,model=virtio-net-pci,hostfwd=tcp:127.0.0.1:2222-:22 \\\n"
                "  -smbios type=11,value=io.systemd.credential:ssh.authorized_keys.core=\\\n"
                "\"$(cut -d' ' -f1,2 ~/.ssh/id_ed25519.pub)\"",
                "Then log in: <code>ssh -p 2222 core@127.0.0.1</code>. In Proxmox, choose OVMF "
                "without pre-enrolled keys, and the VirtIO SCSI controller.",
            ),
            InstallMethod(
                "ova",
                "VMware, VirtualBox",
                "VBoxManage import FILE",
                "In VMware, open the file or import it with <code>ovftool</code>.",
            ),
            InstallMethod(
                "vmdk",
                "VMware, VirtualBox: disk image only",
                instructions="Attach it to a VM with EFI firmware, using SATA or paravirtual SCSI.",
            ),
            InstallMethod(
                "vagrant",
                "Vagrant",
                "vagrant box add --name core FILE\nvagrant init core\nvagrant up\nvagrant ssh",
            ),
        ),
    ),
    Platform(
        "USB",
        "USB stick or CD",
        "Boots a live system from memory, to try it out or to install it.",
        (
            InstallMethod(
                "iso",
                "USB stick or CD",
                "sudo dd if=FILE of=/dev/sdX bs=4M conv=fsync",
                "The console logs you in automatically. To install to a disk: "
                "<code>sudo coreos-install -d /dev/sda</code>",
            ),
            InstallMethod(
                "metal-iso",
                "The same with drivers for servers",
                "sudo dd if=FILE of=/dev/sdX bs=4M conv=fsync",
            ),
        ),
    ),
    Platform(
        "Disk",
        "Bare metal",
        "Write the image to a disk. The system grows to fill the disk.",
        (
            InstallMethod(
                "disk", "Disk image", "zstd -dc FILE | sudo dd of=/dev/sdX bs=4M conv=fsync"
            ),
            InstallMethod(
                "pxe",
                "Network boot (PXE)",
                instructions="Serve all three files together and chainload the first in iPXE.",
            ),
            InstallMethod(
                "metal-disk",
                "Disk image with drivers for servers",
                "zstd -dc FILE | sudo dd of=/dev/sdX bs=4M conv=fsync",
            ),
            InstallMethod(
                "metal-pxe",
                "Network boot with drivers for servers",
                instructions="Serve all three files together and chainload the first in iPXE.",
            ),
        ),
    ),
    Platform(
        "Cloud",
        "Cloud",
        "Log in as user core with your SSH key. Replace the uppercase words with your own values.",
        (
            InstallMethod(
                "ec2",
                "Amazon EC2",
                "sh FILE BUCKET REGION DISK\n"
                "aws ec2 run-instances --region REGION --image-id AMI \\\n"
                "  --instance-type t3.small --key-name KEY",
                "The script also needs the raw disk image. It prints the ID to use as AMI. "
                "Choose a Nitro instance type: t2 and other Xen types need the metal flavor.",
            ),
            InstallMethod(
                "metal-ec2",
                "Amazon EC2: also Xen and bare-metal types",
                "sh FILE BUCKET REGION DISK",
                "The script also needs the disk image with drivers for servers.",
            ),
            InstallMethod(
                "azure",
                "Azure",
                "zstd -d FILE -o core.vhd\n"
                "az storage blob upload --type page --account-name ACCOUNT \\\n"
                "  --container-name CONTAINER --file core.vhd --name core.vhd\n"
                "az sig create --resource-group GROUP --gallery-name images\n"
                "definition=$(az sig image-definition create --resource-group GROUP \\\n"
                "  --gallery-name images --gallery-image-definition core \\\n"
                "  --publisher core --offer core --sku core \\\n"
                "  --os-type Linux --hyper-v-generation V2 --query id --output tsv \\\n"
                "  --features 'DiskControllerTypes=SCSI,NVMe SecurityType=Standard')\n"
                "az sig image-version create --resource-group GROUP \\\n"
                "  --gallery-name images --gallery-image-definition core \\\n"
                "  --gallery-image-version 1.0.0 --os-vhd-storage-account ACCOUNT \\\n"
                "  --os-vhd-uri https://ACCOUNT.blob.core.windows.net/CONTAINER/core.vhd\n"
                'az vm create --resource-group GROUP --name core-1 --image "$definition" \\\n'
                "  --admin-username core --ssh-key-values ~/.ssh/id_ed25519.pub \\\n"
                "  --enable-agent false",
            ),
            InstallMethod(
                "gce",
                "Google Cloud",
                "gcloud storage cp FILE gs://BUCKET\n"
                "gcloud compute images create core --source-uri gs://BUCKET/FILE \\\n"
                "  --guest-os-features UEFI_COMPATIBLE,GVNIC\n"
                "gcloud compute instances create core-1 --image core\n"
                "gcloud compute ssh core@core-1",
            ),
            InstallMethod(
                "qcow2",
                "OpenStack",
                "openstack image create --disk-format qcow2 \\\n"
                "  --property hw_firmware_type=uefi --file FILE core\n"
                "openstack server create --image core --flavor FLAVOR \\\n"
                "  --network NETWORK --key-name KEY core-1",
            ),
            InstallMethod(
                "gz",
                "Other clouds",
                instructions="Import the file's URL as a custom image.",
            ),
        ),
        equal=True,
    ),
    Platform(
        "arm64",
        "arm64",
        "For Arm machines with UEFI, such as Graviton and Ampere. The other images are for x86-64.",
        (
            InstallMethod(
                "iso-arm64",
                "USB stick or CD",
                "sudo dd if=FILE of=/dev/sdX bs=4M conv=fsync",
                "To install to a disk: <code>sudo coreos-install -d /dev/sda</code>",
            ),
            InstallMethod(
                "disk-arm64", "Disk image", "zstd -dc FILE | sudo dd of=/dev/sdX bs=4M conv=fsync"
            ),
            InstallMethod(
                "qcow2-arm64",
                "QEMU, libvirt, OpenStack",
                instructions="Attach it to a VM of the type <code>virt</code> with UEFI firmware.",
            ),
            InstallMethod(
                "ec2-arm64",
                "Amazon EC2: Graviton",
                "sh FILE BUCKET REGION DISK\n"
                "aws ec2 run-instances --region REGION --image-id AMI \\\n"
                "  --instance-type t4g.small --key-name KEY",
                "The script also needs the disk image for arm64. It prints the ID to use as AMI.",
            ),
        ),
        equal=True,
    ),
    Platform(
        "Tools",
        "Tools for your own computer",
        "etcd, etcdctl, fleetctl, and the command for building your own product.",
        (
            InstallMethod("wheel", "Python 3.13 or newer, on any machine", "pipx install ./FILE"),
            InstallMethod(
                "wheel-compiled",
                "Python 3.13 or 3.15 on x86-64 Linux: etcd is twice as fast",
                "pipx install ./FILE",
            ),
        ),
        equal=True,
    ),
)


@dataclass(frozen=True, slots=True)
class Download:
    """An installation method, the release's files for it, and the format's usage text."""

    method: InstallMethod
    files: tuple[Artifact, ...]
    use: str = ""


def downloads(
    platform: Platform, files: Sequence[Artifact], formats: Mapping[str, Format]
) -> Iterator[Download]:
    """Yield the installation methods of a platform for which the release has files."""
    for method in platform.methods:
        found = tuple(file for file in files if file.kind == method.kind)
        if found:
            row = formats.get(method.kind)
            yield Download(method, _main_first(found, row), row.use if row else "")


def _main_first(files: Sequence[Artifact], row: Format | None) -> tuple[Artifact, ...]:
    """Put first the file that the format's usage text names by its suffix, as in `FILE.ipxe`."""
    words = row.use.split() if row else []
    placeholder = next((word for word in words if "FILE." in word), "")
    suffix = placeholder.rpartition(".")[2]
    if not suffix:
        return tuple(files)
    return tuple(sorted(files, key=lambda file: not file.name.endswith(suffix)))

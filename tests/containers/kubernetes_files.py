"""The programs and the container image of the Kubernetes scenario, whose machine has no registry.

The programs are conda-forge's builds, pinned by hash. They are downloaded on first use.
"""

import hashlib
import io
import json
import stat
import tarfile
from collections.abc import Iterable
from pathlib import Path

from tests.harness.programs import package_tree
from tools.buildsystem import conda
from tools.buildsystem.cache import content_key, create_once
from tools.elf.tree import from_tar
from tools.image.boot import initrd
from tools.image.boot.cpio import Member
from tools.workspace import cache_dir

VERSION = "1.34.3"
WEB = "localhost/web:1"
_PACKAGES = {
    "client": "1d64241b9bc5bd6513094543b98e19ce80918b9df392cee6e001aebaafadcc8e",
    "node": "d1f62e267993e810823d9feecd9937b0295115d285a703e345630a9df4131c16",
    "server": "631a0431adb3dde7c9599b4dc0f8b8b2c53d2c7bb3b1dc558f66adef0024c907",
}
_COMPONENTS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy")
_PROGRAM = stat.S_IFREG | 0o755


def download() -> Path:
    """Return a cached directory with kubeadm, kubectl, the kubelet and the other components."""

    def populate(directory: Path) -> None:
        for name, digest in _PACKAGES.items():
            with conda.contents(f"kubernetes-{name}-{VERSION}-h6950dcc_0", digest) as tar:
                for member in tar:
                    if member.name.startswith("bin/"):
                        tar.extract(member.replace(name=Path(member.name).name), directory)

    target = cache_dir() / "kubernetes" / content_key(map(str.encode, _PACKAGES.values()))
    create_once(target, populate)
    return target


def write_archive(binaries: Path, root_tar: Path, target: Path) -> None:
    """Write a tar archive for /opt, with the programs in `bin` and the image as `image.tar`.

    There is only one image, which is tagged with all the names that kubeadm expects. Of Kubernetes'
    programs, it has only kube-proxy. The control plane's pods mount theirs from the machine.
    """
    with tarfile.open(root_tar) as archive:
        members = initrd.members(from_tar(archive), ("nft", "catatonit"))
    members += [
        *(Member(name, stat.S_IFLNK, f"usr/{name}".encode()) for name in ("lib", "lib64")),
        Member("usr/bin/busybox", _PROGRAM, (package_tree("tests") / "bin/busybox").read_bytes()),
        Member("usr/local/bin/kube-proxy", _PROGRAM, (binaries / "kube-proxy").read_bytes()),
        Member("www/index.html", _PROGRAM, b"served by a pod\n"),
    ]
    layer = _tar(members)
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {
            "Entrypoint": ["catatonit", "-P"],
            "Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin"],
        },
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    names = [WEB, "registry.k8s.io/pause:3.10.1"]
    names += [f"registry.k8s.io/{name}:v{VERSION}" for name in _COMPONENTS]
    manifest = [{"Config": "config.json", "RepoTags": names, "Layers": ["layer.tar"]}]
    files = {
        "config.json": json.dumps(config).encode(),
        "manifest.json": json.dumps(manifest).encode(),
        "layer.tar": layer,
    }
    image = _tar(Member(name, _PROGRAM, data) for name, data in files.items())
    wanted = ("kubeadm", "kubectl", "kubelet", *_COMPONENTS[:-1])
    own = (Member(f"bin/{name}", _PROGRAM, (binaries / name).read_bytes()) for name in wanted)
    target.write_bytes(_tar([*own, Member("image.tar", _PROGRAM, image)]))


def _tar(members: Iterable[Member]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for member in members:
            info = tarfile.TarInfo(member.path)
            info.mode = 0o755
            if stat.S_ISDIR(member.mode):
                info.type = tarfile.DIRTYPE
            elif stat.S_ISLNK(member.mode):
                info.type = tarfile.SYMTYPE
                info.linkname = member.data.decode()
            else:
                info.size = len(member.data)
            archive.addfile(info, io.BytesIO(member.data))
    return buffer.getvalue()

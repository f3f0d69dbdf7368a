"""gear on plain Debian with systemd and podman, from the installed package.

The host consists of Debian's packages as they are, with none of the image's files. The package is
installed into a virtual environment with pip.
"""

import io
import tarfile
from collections.abc import Iterable, Mapping
from pathlib import Path

import click
import jeepney

from release.contents.wheel.archive import Wheel
from tests.harness.scenario import expect_in
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import output
from tools.debian import fetch, layout, lock
from tools.debian.deb import Deb
from tools.debian.unpack import clean_path, members
from tools.lab import System
from tools.workspace import repo_root, store_dir

_FILES = {
    # These stand in for the maintainer scripts and the installer, which do not run.
    "etc/passwd": layout.FILES["etc/passwd"],
    "etc/group": layout.FILES["etc/group"],
    "etc/nsswitch.conf": layout.FILES["etc/nsswitch.conf"],
    "etc/hosts": "127.0.0.1 localhost\n",
    "etc/systemd/system/systemd-firstboot.service": "",
    "etc/systemd/system-preset/10-lab.preset": "enable systemd-networkd.service\ndisable *\n",
    # A lab's root is read-only, and this file lists the writable mounts.
    "usr/lib/strake/preinit.state": "/state/var /var none bind\n"
    "etc /etc overlay lowerdir=/etc,upperdir=/state/etc/upper,workdir=/state/etc/work\n",
}
_LINKS = {name: f"usr/{name}" for name in layout.MERGED_LINKS} | {
    "opt": "var/opt",
    "usr/bin/awk": "mawk",
}
_DIRECTORIES = ("dev", "proc", "run", "state", "sys", "tmp")

_DEPENDENCIES = (click, jeepney)
"""What gear needs beyond the host's packages. The lab has no index, so it gets our copies."""
_STRAKE = "/opt/venv/bin/strake"
_GEAR = f"{_STRAKE} run gear"
_INSTALL_PACKAGE = """
set -e
mkdir -p /var/opt /var/tmp
cat /usr/share/ca-certificates/mozilla/*.crt >/etc/ssl/certs/ca-certificates.crt
python3 -m venv --system-site-packages /opt/venv
cat >/var/tmp/{wheel}
/opt/venv/bin/pip install --quiet --no-index --no-deps /var/tmp/{wheel}
"""
# The image has only symbolic links. The container gets its programs from the host's /usr.
_PREPARE_IMAGE = """
set -e
grep -q pids /sys/fs/cgroup/cgroup.controllers || {
    mkdir -p /etc/containers/containers.conf.d
    printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
}
tar -C / -c bin lib lib64 |
    podman import --change 'CMD ["/usr/bin/python3", "-m", "http.server", "80"]' \\
    --change 'STOPSIGNAL SIGINT' - localhost/web
"""
_INSTALL = f"{_GEAR} install localhost/web web -p 80:8080 -v /usr:/usr:ro --start"
_FETCH = "curl -fsS --retry 30 --retry-delay 1 --retry-all-errors --max-time 20 http://{}:8080/"
_API = "curl -fsS --unix-socket /run/gear.sock http://gear"


def run(context: Context, wheel: Wheel) -> None:
    """Boot the host in namespaces, install the package, and check it."""
    context.require_namespaces()
    root = context.work / "plain.tar"
    log = context.log
    packages = lock.load(repo_root() / "os/packages/packages.lock").subset("plainhost")
    debs = fetch.ensure(packages, store_dir(), None)
    write_root(root, debs.values())
    with context.lab(context.namespaces(root)) as lab:
        host = lab.start("debian")
        install_package(host, wheel)
        log("plain Debian has booted, and the package is installed")
        check(host)
        log("gear install works there, the API answers, and the container is back after a reboot")


def write_root(path: Path, debs: Iterable[Path]) -> None:
    """Write a root file system for `ContainerBackend`."""
    with tarfile.open(path, "w") as root:
        for deb in debs:
            for name, member, source in members(Deb(deb)):
                if name in _LINKS or name.startswith(layout.SKIPPED):
                    continue
                content = source.extractfile(member) if member.isreg() else None
                member.name = name
                member.pax_headers = {}
                if member.islnk():
                    member.linkname = clean_path(member.linkname, deb.name)
                root.addfile(member, content)
        for name in _DIRECTORIES:
            root.addfile(_member(name, tarfile.DIRTYPE, 0o755))
        for name, target in _LINKS.items():
            root.addfile(_member(name, tarfile.SYMTYPE, 0o777, target))
        _add_files(root, {name: text.encode() for name, text in _FILES.items()})


def _member(name: str, kind: bytes, mode: int, target: str = "") -> tarfile.TarInfo:
    member = tarfile.TarInfo(name)
    member.type = kind
    member.mode = mode
    member.linkname = target
    return member


def _add_files(archive: tarfile.TarFile, files: Mapping[str, bytes]) -> None:
    for name, data in files.items():
        member = _member(name, tarfile.REGTYPE, 0o644)
        member.size = len(data)
        archive.addfile(member, io.BytesIO(data))


def install_package(host: System, wheel: Wheel) -> None:
    host.run(_INSTALL_PACKAGE.format(wheel=wheel.name), stdin=wheel.data)
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for package in _DEPENDENCIES:
            top = Path(str(package.__file__)).parent
            sources = {str(path.relative_to(top.parent)): path for path in top.rglob("*.py")}
            _add_files(archive, {name: path.read_bytes() for name, path in sources.items()})
    host.run("tar -x -C /opt/venv/lib/python3*/site-packages", stdin=buffer.getvalue())


def check(host: System) -> None:
    fetch_page = _FETCH.format(host.address)
    host.run(_PREPARE_IMAGE)
    host.run(_INSTALL)
    expect_in("Directory listing", output(host, fetch_page))
    invocation = "systemctl show --value --property=InvocationID ctr-web.service"
    before = output(host, invocation)
    host.run(_INSTALL)
    expect_in(before, output(host, invocation))
    host.run(f"{_GEAR} daemon --enable")
    host.reboot()
    expect_in("Directory listing", output(host, fetch_page))
    expect_in('"web"', output(host, f"{_API}/containers"))
    expect_in("UUID", output(host, f"{_STRAKE} run rkt list"))
    host.run(f"{_API}/container/web -X DELETE")
    expect_in("not-found", output(host, "systemctl show --property=LoadState ctr-web.service"))

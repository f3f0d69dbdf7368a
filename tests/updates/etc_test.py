"""A machine with local changes in /etc takes a new release, rolls back, and runs out of space.

The new release is the built tree with other files in /etc and other CAs, so this needs containers.
"""

import io
import json
import tarfile
from pathlib import Path

from services.etcmerge.testkit import authority
from tests.plugins.outputs import built
from tools.image.rootfs import certificates, etc_snapshot
from tools.image.tree import tarball
from tools.image.tree.nodes import Kind, Node, content, file, symlink
from tools.lab import ContainerBackend, Lab, System

SHIPPED = "/usr/share/ca-certificates"
COUNT = "grep -c BEGIN /etc/ssl/certs/ca-certificates.crt"
UNITS = "usr/lib/systemd/system"
ADDED_LINES = {
    "etc/passwd": "metrics:x:300:300::/:/usr/sbin/nologin\n",
    "etc/shadow": "metrics:!*:20000::::::\n",
    "etc/group": "metrics:x:300:core\n",
    "etc/gshadow": "metrics:!*::core\n",
    "etc/hosts": "10.0.0.1 from-release\n",
    "etc/ssh/sshd_config": "MaxStartups 20\n",
    "etc/locale.conf": "LANG=C\n",
}
NEW_UNITS = {"metrics.service": "getty.target", "unwanted.service": "multi-user.target"}
UNIT = """\
[Service]
Type=oneshot
RemainAfterExit=yes
User=metrics
ExecStart=/usr/bin/true
[Install]
WantedBy={}
"""
CHANGES = """
set -e
useradd anna && useradd --system --uid 300 own-daemon 2>/dev/null
usermod --shell /bin/dash --password secret-hash core && gpasswd --delete core docker
echo 'u from-sysusers -' >/etc/sysusers.d/own.conf
echo '10.0.0.2 from-owner' >>/etc/hosts
printf 'Match User anna\\n  X11Forwarding yes\\n' >>/etc/ssh/sshd_config
echo LANG=POSIX >/etc/locale.conf
echo 'net.ipv4.tcp_fin_timeout = 17' >>/etc/sysctl.conf
echo 'export FROM_PROFILE=1' >/etc/profile.env
systemctl --quiet disable getty@tty1.service
mkdir /etc/systemd/system-preset
echo 'disable unwanted.service' >/etc/systemd/system-preset/05-own.preset
ldconfig
"""


def next_release(old: Path, directory: Path, removed_ca: str) -> Path:
    """Write a root.tar with the changes above, one CA less and one CA more."""
    tree: dict[str, Node] = {}
    path = directory / "next.tar"
    with tarfile.open(old) as source, tarfile.open(path, "w", format=tarfile.PAX_FORMAT) as out:
        for member in source:
            name, stream = member.name, source.extractfile(member) if member.isreg() else None
            if member.isdir() or not name.startswith(("etc/", SHIPPED[1:])):
                out.addfile(member, stream)
            elif name.startswith("etc/ssl/certs/") or name == removed_ca[1:]:
                continue
            elif stream:
                data = stream.read() + ADDED_LINES.get(name, "").encode()
                blob = file(name, data, "test").blob
                tree[name] = Node(name, Kind.FILE, member.mode, member.uid, member.gid, blob=blob)
            else:
                tree[name] = symlink(name, member.linkname, "test")
        new = [file(f"{SHIPPED[1:]}/mozilla/New.crt", authority("New"), "test")]
        for unit, target in NEW_UNITS.items():
            link = f"etc/systemd/system/{target}.wants/{unit}"
            new.append(file(f"{UNITS}/{unit}", UNIT.format(target).encode(), "test"))
            new.append(symlink(link, f"/{UNITS}/{unit}", "test"))
        tree |= {node.path: node for node in new}
        tree |= {node.path: node for node in certificates.nodes(tree)}
        tree |= {node.path: node for node in etc_snapshot.nodes(tree, directory / "etc.tar", 0)}
        for name, node in tree.items():
            member = tarfile.open(fileobj=io.BytesIO(tarball.header(node, 0))).next()  # noqa: SIM115
            out.addfile(member, io.BytesIO(content(tree, name)) if node.blob else None)
    return path


def out(system: System, command: str) -> str:
    return system.run(command).text.strip()


def trusts(system: System, path: str) -> bool:
    """Return whether the certificate is trusted. The bundle and the hash symlinks must agree."""
    results = {
        system.run(f"openssl verify -no-CAstore {option} {path}", check=False).returncode == 0
        for option in ("-no-CApath", "-no-CAfile")
    }
    assert len(results) == 1
    return results.pop()


def merged_at_boot(system: System) -> bool:
    return system.run("test -e /run/strake/etc/merged", check=False).returncode == 0


def test_local_changes_and_releases_are_merged(tmp_path: Path) -> None:
    tree = built("os/rootfs:tree", "root.tar", "STRAKE_TREE_DIR") / "root.tar"
    with Lab(ContainerBackend(tree)) as lab:
        one = lab.start("one")
        assert not merged_at_boot(one)
        removed, distrusted, kept = out(
            one, f"ls {SHIPPED}/mozilla/ISRG* {SHIPPED}/*/Amazon*1*"
        ).split()[:3]
        out(one, f"cp {removed} /var/removed.pem")
        public = int(out(one, COUNT))

        one.run("cat >/etc/ssl/certs/own.pem", stdin=authority("own"))
        assert "1 added, 0 removed" in out(one, "update-ca-certificates")
        assert int(out(one, COUNT)) == public + 1
        name = distrusted.removeprefix(f"{SHIPPED}/")
        out(one, f"echo '!{name}' >>/etc/ca-certificates.conf && update-ca-certificates")
        out(one, CHANGES)
        one.reboot()
        assert not merged_at_boot(one)
        assert out(one, "sysctl -n net.ipv4.tcp_fin_timeout") == "17"
        assert out(one, "sh -lc 'echo $FROM_PROFILE'") == "1"

        def check_local_changes() -> None:
            assert int(out(one, COUNT)) == public
            assert trusts(one, "/etc/ssl/certs/own.pem") and trusts(one, kept)
            assert not trusts(one, distrusted)
            assert (
                out(one, "id -u anna; id -u own-daemon; id -un from-sysusers").split()[1] == "300"
            )
            assert "docker" not in out(one, "id -Gn core").split()
            assert out(one, "getent passwd core").endswith(":/bin/dash")
            assert out(one, "getent shadow core").startswith("core:secret-hash:")
            assert "from-owner" in out(one, "cat /etc/hosts")
            assert out(one, "cat /etc/locale.conf") == "LANG=POSIX"
            out(one, "grpck -r")

        # Debian's script without its selection file does the damage that release 359 did.
        one.run("update-ca-certificates --certsconf /nonexistent")
        assert out(one, COUNT) == "1"
        one.reboot()
        check_local_changes()

        newer = next_release(tree, tmp_path, removed)
        one.handle.use_tree(newer)
        one.reboot()
        check_local_changes()
        assert trusts(one, f"{SHIPPED}/mozilla/New.crt") and not trusts(one, "/var/removed.pem")
        states = out(one, "systemctl is-active metrics unwanted ldconfig strake-etc || :").split()
        assert states == ["active", "inactive", "active", "inactive"]
        assert out(one, "id -u metrics") != "300" and "metrics" in out(one, "id -Gn core")
        assert "from-release" in out(one, "cat /etc/hosts")
        assert "maxstartups 20:" in out(one, "mkdir -p /run/sshd && sshd -G")
        report = json.loads(out(one, "strakectl etc diff --json"))
        assert {"path": "/etc/locale.conf", "state": "conflict"} in report["files"]
        assert out(one, "cat /run/motd.d/61-etc").splitlines() == report["notes"]
        assert any("own-daemon has UID 300" in note for note in report["notes"])

        one.handle.use_tree(tree)
        one.reboot()
        check_local_changes()
        assert trusts(one, "/var/removed.pem")
        assert "from-release" not in out(one, "cat /etc/hosts")
        assert "locale.conf" not in out(one, "cat /var/lib/strake/etc/notes")

        # The same update, with a full STATE.
        out(one, "userdel metrics")
        size = int(out(one, "df --output=used /state | tail -1")) + 8192
        out(one, f"mount -o remount,size={size}k /state; cat /dev/zero >/var/filler || :")
        one.handle.use_tree(newer)
        one.reboot()
        check_local_changes()
        assert trusts(one, f"{SHIPPED}/mozilla/New.crt") and not trusts(one, "/var/removed.pem")
        assert out(one, "systemctl is-failed strake-etc; id -un metrics").split()[0] == "failed"
        out(one, "rm /var/filler && strakectl etc merge && useradd ben && id metrics")
        out(one, "test ! -e /run/strake/etc/notes")
        one.reboot()
        assert not merged_at_boot(one)
        check_local_changes()

"""An application in /opt follows releases 1, 2, 1 and 3, of which the first has no overlays."""

import io
import shutil
import tarfile
from dataclasses import replace

from tests.harness.scenario.shell import expect_output, succeed
from tests.plugins.outputs import built
from tools.image.rootfs import state_files
from tools.image.tree import tarball
from tools.image.tree.nodes import add_node, content, directory, file, symlink
from tools.lab import ContainerBackend, Lab

RUN = '#!/bin/sh\ncd "$(dirname "$(readlink -f "$0")")" && echo {0} >>../logs/log && echo {0}\n'
SHOW = "/opt/app/bin/run; ls /opt/app/plugins; cat /opt/app/lib/libx.so /srv/site/page; app"


def nodes(number):
    owned = [
        *(directory(f"opt/app/{name}", "app") for name in ("bin", "lib", "logs", "plugins")),
        file("opt/app/bin/run", RUN.format(number).encode(), "app", 0o755),
        file(f"opt/app/plugins/plugin{number}", b"plugin", "app"),
        file(f"opt/app/lib/libx.so.{number}", f"library{number} ".encode(), "app"),
        symlink("opt/app/lib/libx.so", f"libx.so.{number}", "app"),
    ]
    return [
        directory("var/lib/app", "app", 0o750 if number == 3 else 0o755),
        *(replace(node, uid=1, gid=1, owner=("daemon", "daemon")) for node in owned),
        file("var/lib/app/template", f"template{number}".encode(), "app"),
        file("var/lib/app/database", f"database{number}".encode(), "scripts"),
        file("srv/site/page", f"page{number} ".encode(), "app"),
        file("usr/local/bin/app", f"#!/bin/sh\necho tool{number}".encode(), "app", 0o755),
    ]


def without_overlays(number):
    """Yield what such a release had: links to root's files, and copies of the others."""
    lines = []
    for node in nodes(number):
        path = state_files.on_state(node.path)
        source = f"{state_files.FACTORY}/{path}"
        if node.blob:
            yield replace(node, path=source)
        is_linked = not node.uid and not path.startswith("var/lib/")
        kind = "L" if node.target else "d" if not node.blob else "L" if is_linked else "C"
        argument = node.target or (f"/{source}" if node.blob else "")
        lines.append(f"{kind} /{path} - - - - {argument}\n")
    yield file(state_files.TMPFILES, "".join(lines).encode(), "app")
    yield file("usr/lib/strake/mount-packages", b"#!/bin/sh\n", "app", 0o755)


def release(base, work, number):
    tree, path = {}, work / f"{number}.tar"
    for node in (
        without_overlays(1) if number == 1 else state_files.nodes(nodes(number), {}, "scripts")
    ):
        add_node(tree, node)
    shutil.copyfile(base, path)
    with (
        tarfile.open(base) as root,
        tarfile.open(fileobj=root.extractfile("usr/lib/strake/etc.tar")) as etc,
    ):
        epoch = int(etc.next().mtime) + number - 1
    with tarfile.open(path, "a") as out:
        for name, node in sorted(tree.items()):
            member = tarfile.open(fileobj=io.BytesIO(tarball.header(node, epoch))).next()  # noqa: SIM115
            out.addfile(member, io.BytesIO(content(tree, name)) if node.blob else None)
    return path


def test_the_files_follow_the_release_and_the_data_stays(tmp_path):
    base = built("os/rootfs:tree", "root.tar", "STRAKE_TREE_DIR") / "root.tar"
    trees = {number: release(base, tmp_path, number) for number in (1, 2, 3)}
    with Lab(ContainerBackend(trees[1])) as lab:
        system = lab.start("one")

        def check(number):
            expected = f"{number} plugin{number} library{number} page{number} tool{number}"
            expect_output(system, SHOW, expected)
            expect_output(system, "systemctl --failed --no-legend", "")

        def update(number):
            system.handle.use_tree(trees[number])
            system.reboot()
            check(number)

        check(1)
        update(2)
        expect_output(system, "grep -h . /var/lib/app/*", "database1 template2")
        update(1)
        update(2)
        succeed(system, "chown -R root /opt/app /usr/local/bin; rm /opt/app/plugins/*")
        succeed(system, "mkdir /var/disk")
        succeed(system, "echo '/var/disk /var/srv none bind' >>/etc/fstab")
        update(3)
        expect_output(system, "cat /opt/app/logs/log; stat -c %a /var/lib/app", "1 2 1 2 3 750")
        expect_output(system, "grep -h . /var/lib/app/*", "database1 template3")
        system.handle.use_tree(base)
        system.reboot()
        expect_output(system, "find /opt/app /srv/ /usr/local/bin ! -type d", "/opt/app/logs/log")

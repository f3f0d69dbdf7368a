"""Lock a brand with real packages, and check what their scripts make of its overlay."""

from dataclasses import replace
from pathlib import Path

import pytest

from release.branding.brand import create, lock_packages
from release.branding.brand.trial import Trial
from tools import install_lock
from tools.debian.lock import NATIVE
from tools.debian.testkit import Member, deb, directory
from tools.image.tree.nodes import content
from tools.workspace import store_dir

pytestmark = pytest.mark.time_limit(1500)

ROOT = Path(__file__).resolve().parents[2]
PLUGINS = "usr/share/plugins"
CONTROL = {
    "Package": "indexer",
    "Version": "1",
    "Architecture": "all",
    "Maintainer": "Acme <support@acme.example.org>",
    "Pre-Depends": "indexer-common",
    "Description": "Lists its plug-ins, and records the host name",
}
COMMON = {**CONTROL, "Package": "indexer-common", "Pre-Depends": "adduser"}
SCRIPTS = {
    "preinst": "#!/bin/sh\ngetent group indexer\n",
    "triggers": f"interest-noawait /{PLUGINS}\n",
    "postinst": f"#!/bin/sh\nls /{PLUGINS} >/{PLUGINS}.index\nhostname -f >/etc/indexer.conf\n",
}


def test_scripts_see_the_overlay_and_leave_no_host_name_unnoticed(tmp_path: Path) -> None:
    own = ("packages/indexer.deb", "packages/common.deb")
    brand = replace(create(tmp_path, "acme"), packages=("locales", "postfix", "rar", *own))
    folders = [directory(f"./{path}") for path in ("usr", "usr/share", PLUGINS)]
    for name, data in {
        "packages/indexer.deb": deb(
            CONTROL, [*folders, Member(f"./{PLUGINS}/a", b"")], scripts=SCRIPTS
        ),
        "packages/common.deb": deb(
            COMMON, [], scripts={"postinst": "#!/bin/sh\naddgroup --system indexer\n"}
        ),
        "packages/debconf.txt": b"postfix postfix/relayhost string mail.example.org\r\n",
        f"overlay/{PLUGINS}/b": b"",
        "overlay/etc/locale.gen": b"de_DE.UTF-8 UTF-8\n",
        "overlay/etc/mailname": b"acme.example.org\n",
    }.items():
        (brand.directory / name).parent.mkdir(parents=True, exist_ok=True)
        (brand.directory / name).write_bytes(data)

    notes: list[str] = []
    locked = lock_packages(ROOT, store_dir(), brand, notes.append)
    ids = install_lock.load(brand.directory / install_lock.FILE)
    layer, _ = Trial(ROOT, store_dir(), brand, {NATIVE: locked}, NATIVE).run(ids)

    assert b"de_DE.utf8" in content(layer.nodes, "usr/lib/locale/locale-archive")
    assert content(layer.nodes, f"{PLUGINS}.index") == b"a\nb\n"
    postfix = content(layer.nodes, "etc/postfix/main.cf")
    assert b"\nmyhostname" not in postfix
    assert b"\nmyorigin = acme.example.org\n" in postfix
    assert b"\nrelayhost = mail.example.org\n" in postfix
    assert any("/non-free/" in package.pool for package in locked.packages)
    assert any("localhost: /etc/indexer.conf;" in note for note in notes), notes

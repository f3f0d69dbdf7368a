import json
import lzma
import os

import pytest

from release.manifest import Policy
from release.repository import add
from release.testkit import NOW, make_release, make_repository, pinned_root
from services.lib import trust
from services.lib.release.version import parse_version
from services.update.errors import NotOfferedError
from services.update.extensions.host import ExtensionHost
from services.update.history import contents, hidden, scan
from services.update.history.contents import File, Lists
from services.update.history.hidden import Hidden
from services.update.history.store import HistoryStore
from services.update.install.preview import Preview, describe

ONE, TWO = map(parse_version, ("324.0.0", "325.0.0"))
UNITS = "systemd/system"


def write(top, files):
    for name, text in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        if text.startswith("/"):
            (top / name).symlink_to(text)
        else:
            (top / name).write_text(text)
    return scan.tree(top)


def test_what_the_owner_hides(tmp_path):
    names = ("edited", "deleted", "untouched", "ahead", "passwd")
    shipped = [f"etc/{name}" for name in names]
    shipped += [f"usr/lib/{UNITS}/{name}" for name in ("copied", "masked", "linked", "plain")]
    old = write(tmp_path / "old", {**dict.fromkeys(shipped, "1"), "etc/same": "1"})
    new = {**dict.fromkeys(shipped, "2"), "etc/same": "1", "etc/taken": "2", "etc/added": "2"}
    local = {f"etc/{name}": "mine" for name in ("edited", "same", "taken", "passwd")}
    local |= {"etc/untouched": "1", "etc/ahead": "2", f"etc/{UNITS}/copied": "1"}
    local |= {f"etc/{UNITS}/masked": "/dev/null", f"etc/{UNITS}/linked": f"/usr/lib/{UNITS}/linked"}
    write(tmp_path / "root", local)
    assert list(hidden.find(old, write(tmp_path / "new", new), tmp_path / "root")) == [
        Hidden("/etc/deleted", "/etc/deleted", "deleted"),
        Hidden("/etc/edited", "/etc/edited", "modified"),
        Hidden("/etc/taken", "/etc/taken", "modified"),
        Hidden(f"/usr/lib/{UNITS}/copied", f"/etc/{UNITS}/copied", "overridden"),
        Hidden(f"/usr/lib/{UNITS}/masked", f"/etc/{UNITS}/masked", "overridden"),
    ]


def test_published_lists_are_compared_and_cached(tmp_path):
    made, store = make_repository(tmp_path), HistoryStore(tmp_path / "history")
    owner = {"mode": "0644", "uid": os.geteuid(), "gid": os.getegid()}
    for version in (ONE, TWO):
        rows = [
            {"path": "", "kind": "dir", **owner},
            {"path": "etc/a", "kind": "file", "sha256": str(version), **owner},
            {"path": f"usr/{version}", "kind": "link", "target": "x", **owner},
            {"path": "usr/hard", "kind": "hard", "target": "etc/a", **owner},
        ]
        files = {name: f"{name} {version}".encode() for name in ("strake.root.erofs", "strake.efi")}
        text = json.dumps(rows).encode()
        old, new = {"a-files.json": text}, {"a-files.json.xz": lzma.compress(text)}
        files |= old if version == ONE else new
        add(made, make_release(tmp_path, version, made.keys, files), "alpha", Policy(), NOW)
    write(tmp_path / "root", {"etc/a": "mine"})

    def warned(lists):
        found = describe(Preview(TWO, ""), lists, ONE, ExtensionHost(tmp_path / "root")).as_json()
        return found["hidden"] or found["hidden_unknown"]

    assert warned(Lists(store)) == "the file list of 324.0.0 is not on this machine"
    source = trust.Source.at(str(made.store.directory))
    with trust.session(tmp_path / "cache", pinned_root(made.keys), source, NOW) as session:
        Lists(store).save_files(TWO, {"/outdated": File("dir")})
        online = warned(Lists(store, session, "alpha"))
    assert online == warned(Lists(store)) == [{"path": "/etc/a", "by": "/etc/a", "how": "modified"}]
    assert dict(contents.file_changes(Lists(store).files(ONE), Lists(store).files(TWO))) == {
        "/etc/a": "modified",
        "/usr/324.0.0": "deleted",
        "/usr/325.0.0": "added",
        "/usr/hard": "modified",
    }
    contents.prune(store, [TWO], TWO)
    with pytest.raises(NotOfferedError):
        Lists(store).files(ONE)


def test_a_scanned_list_survives_the_cache(tmp_path):
    tree = write(tmp_path / "top", {"a/file": "text", "a/link": "/nowhere", "a/\udcff": ""})
    lists = Lists(HistoryStore(tmp_path))
    lists.save_files(ONE, tree)
    assert lists.files(ONE) == tree

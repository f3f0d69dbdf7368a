"""From a change in a small work tree to the files for its image."""

import io
import json
import shutil
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from services.lib.machine import label_table
from services.lib.release import development, variants
from tools.image.payload_step import PAYLOAD
from tools.image.rootfs import apply, bytecode, etc_snapshot, excerpt, units
from tools.image.tree import tarball
from tools.image.tree.nodes import Node, directory, file, from_directory, symlink
from tools.push import baseline, plan
from tools.push.errors import NeedsImage
from tools.push.sources import Sources

BASE, OWN = "os/rootfs/overlay", "os/brands/strake/overlay"
UNITS = "usr/lib/systemd/system"
PRESET = f"{BASE}/{UNITS}-preset/10.preset"
INSTALL = "[Install]\nWantedBy=multi-user.target\n"
LIBRARY = excerpt.COMPILED_INDEX.replace(".json", "-3.13.so")
SOURCES = {
    "release/version.toml": "",
    "os/packages/packages.lock": "",
    "os/image/docker/tree.toml": "",
    PRESET: "enable app.service\ndisable *\n",
    f"{BASE}/{UNITS}/app.service": INSTALL,
    f"{BASE}/{label_table.TABLE}": "usr_t tree /\nsecret_t tree /usr/lib/app/key\n",
    f"{BASE}/etc/app.conf": "one\n",
    f"{BASE}/etc/issue.d/covering": "ours\n",
    f"{BASE}/usr/bin/app": "one\n",
    f"{BASE}/usr/lib/app/key": "one\n",
    f"{BASE}/usr/lib/app/removed-part": "one\n",
    f"{BASE}/usr/lib/app/rewritten": "one\n",
    f"{OWN}/usr/bin/app": "the brand's\n",
    "services/__init__.py": "",
    "services/app/__init__.py": "",
    "services/app/hot.py": "from services.app.limits import MAX\n",
    "services/app/limits.py": "MAX = 1\n",
    "services/app/main.py": "",
    "services/console/page.py": "from services.app import main\n",
    "services/server/__init__.py": "",
    "services/server/unshipped.py": "",
}


class World:
    """A work tree, and the baseline of an image that was built from it."""

    def __init__(self, root: Path) -> None:
        self.root = root
        shutil.copytree(Path(__file__).parents[2] / "os/brands/strake", root / "os/brands/strake")
        for path, text in SOURCES.items():
            self.write(path, text)
        sources = Sources.of(root, "strake", variants.METAL)
        self.sources = replace(sources, brand=replace(sources.brand, overlay=root / OWN))
        tree: dict[str, Node] = {}
        packaged = [
            file("etc/passwd", b"root:x:0:0\n", "base"),
            file("etc/group", b"root:x:0\ndb:x:300\n", "base"),
            file("etc/issue.d/covering", b"theirs\n", "base"),
            file("etc/nginx/nginx.conf", b"theirs\n", "nginx"),
            file(f"{UNITS}/nginx.service", INSTALL.encode(), "nginx"),
            directory("usr/lib/app", "base", 0o750),
            symlink("usr/local", "/var/local", "base"),
        ]
        installed = {
            path: replace(file(path, b"secret\n", "db", 0o640), gid=300)
            for path in ("etc/db.conf", "usr/lib/db/hook")
        }
        apply.overlay(tree, [*packaged, *installed.values()])
        apply.overlay(tree, from_directory(root / BASE, "overlay"))
        apply.overlay(tree, from_directory(root / OWN, "brand"))
        for path, text in SOURCES.items():
            if path.startswith(("services/app", "services/__")):
                apply.overlay(tree, [file(f"{PAYLOAD}/{path}", text.encode(), "services")])
        index = json.dumps({"modules": ["services.app.hot"]}).encode()
        generated = [
            *bytecode.nodes(tree, (PAYLOAD,)),
            file(excerpt.COMPILED_INDEX, index, "services"),
            file(LIBRARY, b"", "services"),
            file("usr/lib/app/rewritten", b"another", "Containerfile"),
            replace(tree["usr/lib/app/key"], mode=0o640, gid=7),
        ]
        apply.overlay(tree, generated)
        del tree["usr/lib/app/removed-part"]
        units.enable(tree, units.SYSTEM)
        (layer := root / "layer").mkdir()
        (layer / "tree.json").write_text(tarball.manifest(tarball.ordered(tree)))
        excerpt.write(tree, [node.path for node in packaged], installed, layer, 0)
        baseline.record(root / "cache", "hash", self.sources.digests(), layer)

    def write(self, path: str, text: str | None) -> None:
        if text is None:
            (self.root / path).unlink()
        else:
            (self.root / path).parent.mkdir(parents=True, exist_ok=True)
            (self.root / path).write_text(text)

    def plan(self, edits: dict[str, str | None], *extensions: str) -> plan.Plan:
        for path, text in edits.items():
            self.write(path, text)
        known = baseline.load(self.root / "cache", "hash")
        assert known is not None
        return plan.make(self.sources, self.sources.digests(), known, extensions)


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path)


def kinds(made: plan.Plan) -> dict[str, str]:
    left_out = development.RELEASE_FILE
    return {e.path: e.kind for e in made.entries if e.kind != "directory" and e.path != left_out}


def etc(made: plan.Plan) -> dict[str, bytes | str]:
    with tarfile.open(fileobj=io.BytesIO(made.blobs[etc_snapshot.ARCHIVE])) as archive:
        return {m.name: m.linkname or archive.extractfile(m).read() for m in archive}


def test_a_file_that_is_changed_back_leaves_the_plan(world: World) -> None:
    made = world.plan({f"{OWN}/usr/bin/app": "two\n"})
    assert made.blobs["usr/bin/app"] == b"two\n"
    assert development.RELEASE_FILE in made.blobs
    assert world.plan({f"{OWN}/usr/bin/app": "the brand's\n"}).entries == []


@pytest.mark.parametrize(
    "path",
    [
        f"{BASE}/usr/bin/app",
        f"{BASE}/usr/bin/.app.swp",
        f"{BASE}/usr/lib/app/removed-part",
        "services/app/main_test.py",
        "services/server/unshipped.py",
        "services/console/page.py",
        "os/image/docker/tree.toml",
        "os/brands/other/brand.toml",
        "os/brands/strake/README.md",
        "os/kernel/fragments/x.config",
        "tools/vm/launch.py",
        "docs/README.md",
    ],
)
def test_what_the_machine_would_not_get_is_no_change(world: World, path: str) -> None:
    assert world.plan({path: "two\n"}).changes == {}


def test_a_deleted_file_is_hidden_or_shows_the_one_below(world: World) -> None:
    assert world.plan({f"{OWN}/usr/bin/app": None}).blobs["usr/bin/app"] == b"one\n"
    assert kinds(world.plan({f"{BASE}/usr/bin/app": None})) == {"usr/bin/app": "whiteout"}


def test_files_and_directories_have_the_attributes_of_the_image(world: World) -> None:
    world.write(f"{OWN}/usr/bin/new", "")
    (world.root / OWN / "usr/bin/new").chmod(0o700)
    made = world.plan({f"{BASE}/usr/lib/app/key": "two\n"})
    found = {e.path: (e.mode, e.gid, e.label.split(":")[2]) for e in made.entries}
    assert found["usr/lib/app/key"] == (0o640, 7, "secret_t")
    assert found["usr/lib/app"] == (0o750, 0, "usr_t")
    assert found["usr/bin/new"] == found[""] == (0o755, 0, "usr_t")
    assert list(found) == sorted(found)


def test_etc_comes_as_the_archive_that_the_machine_merges(world: World) -> None:
    made = world.plan({f"{OWN}/etc/nginx/nginx.conf": "ours\n", f"{BASE}/etc/app.conf": None})
    assert kinds(made) == {etc_snapshot.ARCHIVE: "file"}
    assert etc(made)["etc/nginx/nginx.conf"] == b"ours\n"
    assert "etc/passwd" in etc(made)
    assert "etc/app.conf" not in etc(made)


def test_presets_enable_and_disable_units_as_in_a_build(world: World) -> None:
    preset = "enable new.service\nenable nginx.service\ndisable *\n"
    made = world.plan({PRESET: preset, f"{OWN}/{UNITS}/new.service": INSTALL})
    assert sorted(target for path, target in etc(made).items() if ".wants/" in path) == [
        f"/{UNITS}/new.service",
        f"/{UNITS}/nginx.service",
    ]


def test_a_module_brings_its_bytecode_and_its_new_imports(world: World) -> None:
    made = world.plan({"services/app/main.py": "from services.server import (\n  unshipped,\n)\n"})
    main = f"{PAYLOAD}/services/app/main.py"
    assert {entry.path: entry.source for entry in made.entries if entry.source} == {
        bytecode.cache_path(main): main
    }
    new = {f"{PAYLOAD}/services/server/{name}.py" for name in ("__init__", "unshipped")}
    assert made.changes.keys() == {main, *new}
    assert not made.is_interpreted


def test_a_deleted_module_takes_its_bytecode_along(world: World) -> None:
    main = f"{PAYLOAD}/services/app/main.py"
    made = world.plan({"services/app/main.py": None})
    assert kinds(made) == {main: "whiteout", bytecode.cache_path(main): "whiteout"}


@pytest.mark.parametrize("module", ["hot", "limits"])
def test_outdated_compiled_modules_are_hidden(world: World, module: str) -> None:
    text = SOURCES[f"services/app/{module}.py"] + "X = 2\n"
    assert kinds(world.plan({f"services/app/{module}.py": text}))[LIBRARY] == "whiteout"


@pytest.mark.parametrize(
    ("path", "text", "extension"),
    [
        ("os/packages/packages.lock", "two", ""),
        ("release/version.toml", "two", ""),
        ("tools/image/tree_step.py", "two", ""),
        ("services/app/api.proto", "two", ""),
        ("os/brands/strake/Containerfile", "two", ""),
        (f"{OWN}/usr/lib/sysusers.d/app.conf", "u app 300", ""),
        (f"{OWN}/usr/lib/strake/preinit", "two", ""),
        (f"{OWN}/usr/lib/libapp.so.1", "two", ""),
        (f"{OWN}/usr/local/bin/app", "two", ""),
        (f"{OWN}/opt/app", "two", ""),
        (f"{BASE}/usr/lib/app/rewritten", "two", ""),
        (f"{BASE}/etc/issue.d/covering", None, ""),
        ("os/image/docker/tree.toml", "two", "docker"),
        ("services/console/page.py", "two", "cockpit"),
        ("services/app/main.py", "two", "cockpit"),
    ],
)
def test_what_a_build_does_more_with_needs_an_image(
    world: World, path: str, text: str | None, extension: str
) -> None:
    with pytest.raises(NeedsImage, match=path):
        world.plan({path: text}, extension)


def test_the_cache_keeps_only_the_baselines_that_were_used_last(world: World) -> None:
    for number in range(25):
        baseline.record(world.root / "cache", str(number), {}, world.root / "layer")
    assert len(list((world.root / "cache").iterdir())) == 20
    assert baseline.load(world.root / "cache", "24") is not None
    assert baseline.load(world.root / "cache", "hash") is None


def test_a_file_keeps_the_owner_and_mode_that_the_brands_package_gave_it(world: World) -> None:
    world.write(f"{OWN}/usr/lib/db/hook", "ours\n")
    (world.root / OWN / "usr/lib/db/hook").chmod(0o755)
    made = world.plan({f"{OWN}/etc/db.conf": "ours\n"})
    hook = next(entry for entry in made.entries if entry.path == "usr/lib/db/hook")
    assert (hook.mode, hook.gid) == (0o750, 300)
    with tarfile.open(fileobj=io.BytesIO(made.blobs[etc_snapshot.ARCHIVE])) as archive:
        config = archive.getmember("etc/db.conf")
    assert (config.mode, config.gid) == (0o640, 300)


@pytest.mark.parametrize(
    "name", ["#app.conf#", ".#app.conf", ".app.conf.swp", "app.conf~", "app.orig", "app.rej"]
)
def test_an_editors_files_are_no_change(world: World, name: str) -> None:
    assert world.plan({f"{OWN}/etc/{name}": "", f"os/packages/{name}": ""}).changes == {}


@pytest.mark.parametrize(
    "path", ["var/www/a", "opt/a", "usr/local/bin/a", "lib/a", "usr/share/fonts/a"]
)
def test_an_edit_of_a_file_that_the_build_moves_or_reads_needs_an_image(
    world: World, path: str
) -> None:
    world.write(f"{OWN}/{path}", "one\n")
    known = baseline.load(world.root / "cache", "hash")
    assert known is not None
    known = replace(known, read=frozenset(["usr/share/fonts"]))
    if not path.startswith("usr/share/"):
        known = replace(known, sources=world.sources.digests())
    world.write(f"{OWN}/{path}", "two\n")
    with pytest.raises(NeedsImage, match=path):
        plan.make(world.sources, world.sources.digests(), known, ())


@pytest.mark.parametrize(
    ("path", "text"),
    [("usr/lib/tmpfiles.d/a.conf", "z /usr/bin/app 0700\n"), ("etc/wireguard/wg0.conf", "key\n")],
)
def test_a_mode_that_the_build_sets_needs_an_image(world: World, path: str, text: str) -> None:
    with pytest.raises(NeedsImage, match=path):
        world.plan({f"{OWN}/{path}": text})

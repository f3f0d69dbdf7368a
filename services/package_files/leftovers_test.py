import filecmp
import os
import random
import shutil

import pytest

from services.lib.files import sha256
from services.package_files.leftovers import Cleanup, in_image
from services.package_files.record import Entry, Shipped

LINK = "-> "


def entry(path):
    if path.is_symlink():
        return Entry("link", os.readlink(path), 0, 0, 0o777)
    return Entry("dir", "", 0, 0, 0o755) if path.is_dir() else Entry("file", sha256(path), 0, 0, 0)


class Machine:
    """`top` is /opt on STATE. A release maps paths to contents, or to links such as `-> a`."""

    def __init__(self, work):
        self.work, self.top, self.image = work, work / "opt", work / "image"
        self.top.mkdir()

    def put(self, top, release, time, *, as_links=False):
        for name, text in release.items():
            path = top / name
            path.parent.mkdir(parents=True, exist_ok=True)
            if os.path.lexists(path):
                continue
            if text.startswith(LINK) or as_links:
                link = text.removeprefix(LINK)
                path.symlink_to(link if link != text else in_image(self.image, path))
            else:
                path.write_text(text)
                os.utime(path, (time, time))

    def boot_without_overlays(self, release, time, *, as_links):
        self.put(self.top, release, time, as_links=as_links)

    def boot(self, release, time):
        filecmp.clear_cache()
        shutil.rmtree(self.image, ignore_errors=True)
        self.put(in_image(self.image, self.top), release, time)
        record = self.work / "shipped.json"
        shipped = Shipped.load(record)
        source = in_image(self.image, self.top)
        entries = {
            str(self.top / path.relative_to(source)): entry(path)
            for path in sorted(source.rglob("*"))
        }
        shipped.paths.update(entries)
        before, aside = shipped.cleaned.get("opt"), self.work / "aside"
        Cleanup(self.image, entries, before, shipped, aside, lambda _: False).run(self.top)
        shipped.cleaned["opt"] = entries
        shipped.save(record)

    def stored(self):
        paths = (path for path in self.top.rglob("*") if path.is_symlink() or not path.is_dir())
        return {str(path.relative_to(self.top)) for path in paths}


ONE = {
    "app/run": "1",
    "app/plugins/modbus.js": "modbus",
    "app/old/deep/file": "old",
    "app/lib/libx.so.1.0": "1.0",
    "app/lib/libx.so.1": "-> libx.so.1.0",
    "app/lib/libx.so": "-> libx.so.1",
    "app/lib/liby.so": "-> libx.so.1.0",
    "app/settings": "default",
}
TWO = {
    "app/run": "2",
    "app/plugins/opcua.js": "opcua",
    "app/lib/libx.so.1.1": "1.1",
    "app/lib/libx.so.1": "-> libx.so.1.1",
    "app/lib/libx.so": "-> libx.so.1",
    "app/settings": "new default",
}


@pytest.mark.parametrize("as_links", [True, False])
def test_a_shipped_machine_keeps_only_what_it_has_written(tmp_path, as_links):
    machine = Machine(tmp_path)
    machine.boot_without_overlays(ONE, 1000, as_links=as_links)
    (machine.top / "app/settings").unlink()
    own = {"app/settings": "mine", "app/logs/today": "log", "app/latest": "-> logs/today"}
    machine.put(machine.top, own, 1234.5)
    machine.put(machine.top, {"tool/copied-from-usr": "mine"}, 1000)
    for _ in range(2):
        machine.boot(TWO, 2000)
        assert machine.stored() == {*own, "tool/copied-from-usr"}
        assert not (machine.top / "app/old").exists()
        machine.boot_without_overlays(ONE, 1000, as_links=as_links)


def test_a_file_that_the_owner_puts_back_stays(tmp_path):
    machine = Machine(tmp_path)
    machine.boot_without_overlays(ONE, 1000, as_links=False)
    machine.boot(TWO, 2000)
    settings = machine.top / "app/settings"
    in_image(tmp_path / "aside", settings).rename(settings)
    machine.boot(TWO, 2000)
    assert settings.read_text() == ONE["app/settings"]


def test_a_copy_with_another_mode_stays_until_the_release_changes_the_file(tmp_path):
    machine = Machine(tmp_path)
    machine.boot(ONE, 1000)
    machine.put(machine.top, {"app/run": "1"}, 1000)
    (machine.top / "app/run").chmod(0o400)
    machine.boot(ONE, 1500)
    assert machine.stored() == {"app/run"}
    machine.boot(TWO, 1500)
    assert machine.stored() == set()


def test_the_machines_choice_among_shipped_contents_stays(tmp_path):
    machine = Machine(tmp_path)
    machine.boot(ONE, 1000)
    machine.boot(TWO, 2000)
    chosen = {name: ONE[name] for name in ("app/run", "app/lib/libx.so.1")}
    machine.put(machine.top, {**chosen, "app/settings": TWO["app/plugins/opcua.js"]}, 2000)
    machine.boot(TWO, 2000)
    machine.boot({**TWO, "app/run": "3", "app/settings": "3"}, 3000)
    assert machine.stored() == {*chosen, "app/settings"}


def test_the_machines_own_stays_after_a_release_has_shipped_the_same(tmp_path):
    machine, own = Machine(tmp_path), {"app/settings": "off", "app/hotfix": "x", "app/l": "-> run"}
    machine.boot(ONE, 1000)
    machine.put(machine.top, own, 5)
    machine.boot({**ONE, **own}, 2000)
    machine.boot(ONE, 1000)
    assert machine.stored() == set(own)


def test_what_hides_a_path_of_another_type_waits_for_its_own_release(tmp_path):
    machine = Machine(tmp_path)
    one, two = {"app/rules": "1"}, {"app/rules/default": "2"}
    machine.boot(one, 1000)
    machine.put(machine.top, {"app/rules": "edited"}, 5)
    machine.boot(two, 2000)
    machine.put(machine.top, {"app/rules/site": "added"}, 6)
    machine.boot(one, 1000)
    assert (machine.top / "app/rules").read_text() == "edited"
    machine.boot(two, 2000)
    assert (machine.top / "app/rules/site").read_text() == "added"


def test_a_directory_that_becomes_a_link_shows_the_releases_files_too(tmp_path):
    machine = Machine(tmp_path)
    one, two = {"app/web/index": "1"}, {"app/web": "-> web2", "app/web2/index": "2"}
    machine.boot(one, 1000)
    machine.put(machine.top, {"app/web/upload": "mine"}, 5)
    for _ in range(2):
        machine.boot(two, 2000)
        assert (machine.top / "app/web/index").readlink() == machine.top / "app/web2/index"
    machine.boot(one, 1000)
    assert machine.stored() == {"app/web/upload"}


@pytest.mark.parametrize("seed", range(20))
def test_no_written_file_is_lost_and_no_other_hides_the_release(tmp_path, seed):
    rng, machine, written = random.Random(seed), Machine(tmp_path), set()
    names = [f"app/{directory}{name}" for directory in ("", "a/", "a/b/") for name in "xyz"]
    for step in range(8):
        release = {name: f"{name} {step}" for name in rng.sample(names, 5)}
        time = rng.choice((1000, 2000))
        machine.boot(release, time)
        assert machine.stored() == written
        edited, touched, copied = rng.sample(sorted(release), 3)
        machine.put(machine.top, {touched: release[touched], f"{copied}.{step}": "cp -p"}, 7)
        machine.put(machine.top, {edited: release[copied]}, time)
        written |= {edited, f"{copied}.{step}"}

import filecmp
import os
import random
import shutil

import pytest

from services.package_files.leftovers import Cleanup, Shipped, in_image

LINK = "-> "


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
        shipped.add(self.image, self.top)
        aside = self.work / "aside"
        Cleanup(self.image, shipped, aside, lambda _: False, not record.exists()).run(self.top)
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


def test_a_copy_with_another_mode_stays_until_the_release_changes_the_file(tmp_path):
    machine = Machine(tmp_path)
    machine.boot(ONE, 1000)
    machine.put(machine.top, {"app/run": "1"}, 1000)
    (machine.top / "app/run").chmod(0o400)
    machine.boot(ONE, 1500)
    assert machine.stored() == {"app/run"}
    machine.boot(TWO, 1500)
    assert machine.stored() == set()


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
        machine.put(machine.top, {touched: release[touched], f"{copied}.{step}": "cp -p"}, time)
        (machine.top / edited).parent.mkdir(parents=True, exist_ok=True)
        (machine.top / edited).write_text("mine")
        written |= {edited, f"{copied}.{step}"}

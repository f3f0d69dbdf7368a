from pathlib import Path

from tools.debian import testkit
from tools.image.tree.nodes import content, file
from tools.install import rules, script_inputs


def test_only_the_files_that_the_packages_read_reach_the_installation(tmp_path):
    triggers = {"locales": "", "fonts": "interest-noawait /usr/lib/fonts\nactivate /etc\n"}
    debs = {name: tmp_path / f"{name}.deb" for name in triggers}
    for name, path in debs.items():
        path.write_bytes(testkit.deb({"Package": name}, [], scripts={"triggers": triggers[name]}))
    paths = ("etc/locale.gen", "etc/mailname", "lib/fonts/a/b.ttf", "usr/lib/fonts2/c", "etc/d")
    overlay = [file(path, path.encode(), "brand") for path in paths]
    reads = rules.load(Path(__file__).parents[2] / rules.DIRECTORY).reads
    script_inputs.write(script_inputs.select(overlay, debs, reads), tmp_path / "out")
    found = script_inputs.load(tmp_path / "out")
    assert found.paths == ("etc/locale.gen", "usr/lib/fonts")
    assert set(found.files) == {"etc/locale.gen", "usr/lib/fonts/a/b.ttf"}
    assert content(found.files, "etc/locale.gen") == b"etc/locale.gen"

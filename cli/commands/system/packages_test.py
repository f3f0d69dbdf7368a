"""`./strake lock --check` on a brand whose kernel module comes from a package."""

import json

from click.testing import CliRunner

from cli.commands.system import packages
from tools.debian import commands
from tools.modules.testkit import brand_with


def test_a_driver_that_is_not_locked_is_reported(tmp_path, monkeypatch):
    brand = brand_with(tmp_path / "acme", '[[kernel_module]]\nname = "cam"\npackage = "cam-dkms"\n')
    monkeypatch.setattr(packages, "_brands", lambda: [brand])
    monkeypatch.setattr(packages, "repo_root", lambda: tmp_path)
    monkeypatch.setattr(packages, "store_dir", lambda: tmp_path)
    monkeypatch.setattr(commands, "check", lambda *_, **__: commands.CheckResult(1, (), (), "x"))
    done = CliRunner().invoke(packages.lock, ["--check", "--json"])
    assert (done.exit_code, json.loads(done.stdout)["stale"]) == (1, [brand.id])

import os
import sys

import pytest

from cli.import_errors import report_damaged_packages


class Restarted(Exception):
    pass


def import_missing_package():
    with report_damaged_packages():
        raise ModuleNotFoundError("No module named 'tuf'", name="tuf")


def test_a_first_boot_that_needs_more_packages_starts_again_once(tmp_path, monkeypatch, capsys):
    def execv(program, argv):
        raise Restarted(os.getcwd(), *argv[1:])

    monkeypatch.chdir("/")
    monkeypatch.setattr(os, "execv", execv)
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    monkeypatch.setattr(sys, "argv", ["cli", "boot", "--brand", "acme"])
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path))
    (tmp_path / ".few").touch()
    with pytest.raises(Restarted) as restart:
        import_missing_package()
    assert restart.value.args == (str(tmp_path), "boot", "--brand", "acme")
    with pytest.raises(SystemExit):
        import_missing_package()
    assert "is damaged: No module named 'tuf'" in capsys.readouterr().err

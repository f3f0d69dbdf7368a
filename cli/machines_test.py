from __future__ import annotations

from pathlib import Path

import pytest

from cli import machines


def test_finding_the_programs_adds_no_line_to_a_script_s_output(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    monkeypatch.setattr(machines, "materialised", lambda guest: tmp_path)
    machines.vm_programs()
    assert capsys.readouterr() == ("", "")

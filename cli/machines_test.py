from pathlib import Path

import pytest

from cli import machines


def test_finding_the_programs_adds_no_line_to_a_script_s_output(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    monkeypatch.setattr(machines, "materialised", lambda guest: tmp_path)
    machines.vm_programs()
    assert capsys.readouterr() == ("", "")


@pytest.mark.parametrize(
    ("host", "destination"),
    [
        ("core@192.0.2.10:2222", "ssh://core@192.0.2.10:2222"),
        ("[2001:db8::1]:2222", "ssh://[2001:db8::1]:2222"),
        ("core@2001:db8::1", "core@2001:db8::1"),
        ("ssh://core@bench:2222", "ssh://core@bench:2222"),
        ("bench", "bench"),
    ],
)
def test_a_host_may_have_a_port(host: str, destination: str) -> None:
    assert machines.ssh_destination(host)[-1] == destination

import threading

from tools.buildsystem import pants
from tools.debian import snapshot


def test_a_denial_by_apparmor_names_its_sysctl():
    output = "error: cannot write /proc/self/setgroups: Permission denied\nhint: nothing was run"
    assert "apparmor_restrict_unprivileged_userns" in pants.parse_build_error("a", output).hint


def test_a_build_announces_the_snapshot_archive_once_for_all_steps(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(snapshot, "_announced", threading.Lock())
    (tmp_path / "log").mkdir()
    lines = []
    with pants.follow_steps(tmp_path, lines.append) as on_pants_line:
        for step in ("one", "two"):
            on_pants_line(f"[INFO] Starting: Step os:{step}")
            (tmp_path / f"log/os-{step}.log").write_text(f"1 {snapshot.NOTICE}\n2 run\n")
    assert [line.text for line in lines] == ["run", "run"]
    assert capsys.readouterr().err.count(snapshot.NOTICE) == 1

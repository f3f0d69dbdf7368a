"""Loading a new container's service without a reload."""

import pytest

from services.containers.host import paths, systemd
from services.lib import proc

GENERATED = "---ctr-a.service---\n[Unit]\nA\n---ctr-b.service---\n[Unit]\nB\n"


@pytest.mark.parametrize(
    ("output", "state", "reloads"),
    [
        (GENERATED, "NeedDaemonReload=no\nLoadState=loaded\n", False),
        (GENERATED, "NeedDaemonReload=yes\nLoadState=loaded\n", True),
        (GENERATED, "NeedDaemonReload=no\nLoadState=not-found\n", True),
        ("", "NeedDaemonReload=no\nLoadState=loaded\n", True),
    ],
)
def test_a_reload_is_the_fallback(tmp_path, monkeypatch, output, state, reloads):
    calls = []

    def run(argv, **options):
        calls.append(argv[1])
        return proc.Completed(argv, 0, (output if argv[1] == "-dryrun" else state).encode(), b"", 0)

    monkeypatch.setattr(paths, "ROOT", tmp_path)
    monkeypatch.setattr(proc, "run", run)
    directory = tmp_path / "run/systemd/generator"
    directory.mkdir(parents=True)
    directory.with_name("system").mkdir()
    systemd.load_new("ctr-a.service")
    assert ("daemon-reload" in calls) == reloads
    assert [path.read_text() for path in directory.iterdir()] == (["[Unit]\nA\n"] if output else [])

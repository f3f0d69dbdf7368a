import subprocess

import pytest

from cli.commands.schedule import TEMPLATES, Task

URL = "https://user:hunter2@example.org/feed?token=hunter2"
TASK = Task(["/usr/bin/printenv", "STRAKE_DEBIAN_FEED", "--debian-feed", URL], "job", "Advise")


@pytest.mark.parametrize("scheduler", TEMPLATES)
def test_a_job_refers_to_a_secret_in_place_of_a_login(scheduler, capsys):
    text = TEMPLATES[scheduler](TASK)
    note = capsys.readouterr().err
    assert "hunter2" not in text + note
    assert "{STRAKE_DEBIAN_FEED:?}" in text
    assert "define STRAKE_DEBIAN_FEED" in note


def test_cron_reads_the_secret_from_its_file(tmp_path):
    (tmp_path / ".config").mkdir()
    (tmp_path / ".config/job.env").write_text(f"STRAKE_DEBIAN_FEED='{URL}'\n")
    argv = ["/bin/sh", "-c", TEMPLATES["cron"](TASK).split(" ", 5)[5]]
    assert subprocess.check_output(argv, env={"HOME": str(tmp_path)}, text=True) == f"{URL}\n"

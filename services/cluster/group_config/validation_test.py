import pytest

from services.cluster.group_config import validation
from services.lib.errors import StrakeError
from services.lib.runtime import tasks


@pytest.mark.costly
def test_a_child_process_finds_the_line_of_an_error():
    result = tasks.run(validation.validate(b"#cloud-config\nfs_setup: [{device: /dev/vdb}]\n"))
    assert (result.valid, result.format) == (False, "cloud-config")
    (error,) = (finding for finding in result.findings if finding.level == "error")
    assert str(error).startswith("line 2: error: fs_setup is refused")


@pytest.mark.parametrize(
    ("script", "reason"), [("import time; time.sleep(600)", "took more"), ("exit(1)", "cannot")]
)
def test_a_broken_child_gives_no_verdict(monkeypatch, tmp_path, script, reason):
    (tmp_path / "broken.py").write_text(script)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(validation, "_MODULE", "broken")
    monkeypatch.setattr(validation, "_TIMEOUT_S", 0.1 if "sleep" in script else 30)
    with pytest.raises(StrakeError, match=reason):
        tasks.run(validation.validate(b""))

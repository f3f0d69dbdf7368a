"""End-to-end tests of the step driver, with the host's root as the tools tree."""

from __future__ import annotations

import hashlib
import json
import shutil
import time
from pathlib import Path
from typing import Any

import pytest

from services.lib.proc import ProgramFailed
from tools.debian import toolstree
from tools.debian.store import blob_path
from tools.sandbox import output_cache, step
from tools.sandbox.step import StepError, StepSpec, run_step

PROGRAM = """
import os, sys
from services.lib.errors import StrakeError
from tools.sandbox import guest

def build(step):
    if step.params.get("fail"):
        raise StrakeError("no symbol X\\n  nor Y", "remove it from f:3")
    if step.params.get("crash"):
        os.kill(os.getpid(), 9)
    guest.progress("50 %")
    text = step.inputs["text"].read_text() + step.debs["hello"].read_text()
    (step.out / "result").write_text(f"{text} {step.epoch} {os.environ['SOURCE_DATE_EPOCH']}")
    (step.build / "locked").mkdir()
    os.chmod(step.build / "locked", 0)

guest.main(build)
"""


@pytest.fixture
def workspace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A directory with a program, an input and a store that holds one package."""
    sources = tmp_path / "src"
    repo = Path(step.__file__).resolve().parents[2]
    sources.mkdir()
    for package in ("services", "tools"):
        (sources / package).symlink_to(f"/in/repo/{package}")
    (sources / "program.py").write_text(PROGRAM)
    (tmp_path / "text").write_text("input")
    (tmp_path / "tools.json").write_text("[]")
    body = b" package"
    digest = hashlib.sha256(body).hexdigest()
    blob = blob_path(tmp_path / "store", digest)
    blob.parent.mkdir(parents=True)
    blob.write_bytes(body)
    package = {
        "name": "hello",
        "version": "1",
        "arch": "amd64",
        "suite": "trixie",
        "pool": "debian/pool/main/h/hello_1_amd64.deb",
        "sha256": digest,
        "size": len(body),
        "sets": ["image"],
    }
    (tmp_path / "debs.json").write_text(json.dumps([package]))
    (tmp_path / "repo").symlink_to(repo)
    monkeypatch.setattr(step, "_SOURCES", sources)
    monkeypatch.setattr(toolstree, "materialise", lambda *_: Path("/"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def spec(**changes: Any) -> StepSpec:
    raw = {
        "name": "a:step",
        "program": "program",
        "packages": {"tools": "tools.json", "debs": ["debs.json", "debs.json"]},
        "inputs": {"text": "text", "repo": "repo"},
        "params": {},
        "epoch": 42,
        "out": "out",
    }
    return StepSpec.parse(json.dumps({**raw, **changes}))


def _is_empty_soon(directory: Path) -> bool:
    """Wait for the background process to empty `directory`, and return whether it did."""
    for _ in range(600):
        if not list(directory.iterdir()):
            return True
        time.sleep(0.1)
    return False


def test_outputs_progress_and_no_scratch_left(workspace: Path) -> None:
    lines: list[str] = []
    run_step(spec(), workspace / "store", lines.append)
    assert (workspace / "out/result").read_text() == "input package 42 42"
    assert "50 %" in lines and lines[-1].startswith("done in ")
    assert _is_empty_soon(workspace / "store/work")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("params", "message", "hint"),
    [
        pytest.param(
            {"fail": 1}, "a:step: no symbol X\n  nor Y", "remove it from f:3", id="explained"
        ),
        pytest.param({"crash": 1}, "a:step: python3 failed with status 137", "", id="killed"),
    ],
)
def test_a_failure_reports_the_programs_error(
    workspace: Path, params: dict[str, int], message: str, hint: str
) -> None:
    with pytest.raises(StepError) as caught:
        run_step(spec(params=params), workspace / "store", lambda _: None)
    assert caught.value.message.startswith(message)
    assert caught.value.hint == hint
    assert isinstance(caught.value.__cause__, ProgramFailed)
    assert _is_empty_soon(workspace / "store/work")


def test_the_command_line_prints_two_lines_and_fails(
    workspace: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    raw = {
        "name": "a:step",
        "program": "program",
        "packages": {"tools": "tools.json", "debs": ["debs.json"]},
        "inputs": {"text": "text", "repo": "repo"},
        "params": {"fail": 1},
        "epoch": 42,
        "out": "out",
    }
    (workspace / "spec.json").write_text(json.dumps(raw))
    assert step.main(["--store", "store", "--spec", "spec.json"]) == 1
    assert "error: a:step: no symbol X\n  nor Y\nhint: remove it" in capsys.readouterr().err
    assert "no symbol X" in (workspace / "store/log/a-step.log").read_text()


@pytest.mark.parametrize(
    "text",
    ["", "[]", "{}", '{"name": 1}', json.dumps({"name": "x", "program": "y", "packages": []})],
    ids=["empty", "list", "no-fields", "some-fields", "wrong-type"],
)
def test_an_invalid_spec_is_an_error(text: str) -> None:
    with pytest.raises(StepError, match="invalid step spec"):
        StepSpec.parse(text)


@pytest.mark.costly
def test_a_step_with_key_sources_runs_again_only_if_its_key_changes(workspace):
    def runs(**changes):
        lines = []
        out = workspace / f"out-{time.monotonic_ns()}"
        settings = {"inputs": {"text": "text", "repo": "repo"}, "out": str(out), **changes}
        run_step(spec(key_sources=["program.py"], **settings), workspace / "store", lines.append)
        assert (out / "result").read_text().startswith((workspace / "text").read_text())
        return "run program" in lines

    # The key covers the inputs, so use a copy of the packages that no other test writes to.
    repo = (workspace / "repo").resolve()
    (workspace / "repo").unlink()
    for package in ("services/lib", "tools/sandbox"):
        shutil.copytree(repo / package, workspace / "repo" / package)

    assert [runs(), runs()] == [True, False]
    (workspace / "src/unrelated.py").write_text("")
    assert not runs(name="another:name")
    assert runs(params={"other": 1})
    assert runs(epoch=43)
    (workspace / "text").write_text("changed")
    assert [runs(), runs()] == [True, False]
    (workspace / "src/program.py").write_text(PROGRAM + "\n")
    assert [runs(), runs()] == [True, False]
    for result in (workspace / "store/kept").glob("*/files/result"):
        result.write_text("damaged")
    assert [runs(), runs()] == [True, False]
    for epoch in range(output_cache.KEPT_BUILDS):
        assert runs(epoch=epoch)
    assert len(list((workspace / "store/kept").iterdir())) == output_cache.KEPT_BUILDS

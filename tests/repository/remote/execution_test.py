"""Tests of real steps on an empty worker, and of the Pants options that send them there."""

import json
import shutil
import sys
from pathlib import Path

import pytest

from services.lib.proc import run
from tests.repository.graph.tree import create_repository
from tools.debian import lock
from tools.remote import dispatch
from tools.remote.testkit import worker
from tools.sandbox import step
from tools.workspace import store_dir

ROOT = Path(__file__).resolve().parents[3]

PROGRAM = """
import os
from services.lib.errors import StrakeError
from tools.sandbox import guest

def build(step):
    if step.params.get("fail"):
        raise StrakeError("no symbol X", "remove it")
    guest.progress("50 %")
    (step.out / "sub").mkdir()
    facts = (step.inputs["text"].read_text(), step.debs["libc6"].stat().st_size, os.getuid())
    (step.out / "sub/result").write_text(repr((*facts, sorted(os.listdir("/")))))

guest.main(build)
"""


def prepare(directory: Path) -> None:
    """Lay out a step's sandbox, as Pants does."""
    for package in ("services/lib", "tools/debian", "tools/sandbox"):
        ignore = shutil.ignore_patterns("__pycache__", "*_test.py")
        shutil.copytree(ROOT / package, directory / "src" / package, ignore=ignore)
    (directory / "src/program.py").write_text(PROGRAM)
    packages = lock.load(ROOT / "3rdparty/debian/trixie.lock").subset("newer-host")
    for path, text in (("in/text", "input"), ("packages/all.json", lock.dump_packages(packages))):
        (directory / path).parent.mkdir()
        (directory / path).write_text(text)


def write_spec(**params: object) -> None:
    spec = {
        "name": "tests/repository/remote:demo",
        "program": "program",
        "packages": {"tools": "packages/all.json", "debs": ["packages/all.json"]},
        "inputs": {"text": "in/text"},
        "params": params,
        "epoch": 17,
        "out": "out",
    }
    Path("step.json").write_text(json.dumps(spec))


def test_step_on_an_empty_worker_equals_the_local_step(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    prepare(tmp_path / "step")
    monkeypatch.chdir(tmp_path / "step")
    write_spec()
    options = ["--store", str(store_dir()), "--spec", "step.json"]
    run([sys.executable, "-B", "-m", step.__name__, *options], env={"PYTHONPATH": "src"})
    local = Path("out/sub/result").read_bytes()
    shutil.rmtree("out")

    with worker(tmp_path / "worker") as endpoint:
        options += ["--endpoint", endpoint.dump(), "--"]
        assert dispatch.main([*options, "sub/result"]) == 0, capsys.readouterr()
        assert Path("out/sub/result").read_bytes() == local
        log = (store_dir() / "log/tests.repository.remote-demo.log").read_text().splitlines()
        lines = [line.partition(" ")[2] for line in log]
        assert "50 %" in lines and [one for one in lines if "done in" in one] == lines[-1:]

        assert dispatch.main([*options, "sub/result", "never"]) == 1
        output = capsys.readouterr()
        assert output.err == "error: tests/repository/remote:demo did not produce never\n"
        assert "tools tree" not in output.out.rpartition("send to")[2]

        write_spec(fail=True)
        assert dispatch.main([*options, "sub/result"]) == 1
        assert (
            capsys.readouterr().err
            == "error: tests/repository/remote:demo: no symbol X\nhint: remove it\n"
        )
    assert len(list((tmp_path / "worker/results").iterdir())) == 1


def test_pants_runs_the_dispatcher_in_place_of_the_driver(tmp_path: Path) -> None:
    tree = create_repository(tmp_path)
    command = ["/bin/sh", "-c", 'echo "{\\"argv\\": \\"$WHERE $*\\"}" > out/record.json', "sh"]
    options = (f"--remote-steps-command={command!r}", "--remote-steps-env={'WHERE': 'far'}")
    tree.pants(*options, "package", "demo:first")
    assert tree.record("first") == {"argv": "far --store .strake --spec step.json -- record.json"}

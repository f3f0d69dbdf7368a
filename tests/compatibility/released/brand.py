"""Check that this tree's release commands work on a brand that a released version has created.

A *brand* is a vendor's own edition of the system. The *sample* is an archive with such a brand, its
keys and its repository, and with the recorded output of some commands. The scripts `brand*.py.in`
compare those outputs, and then publish further releases.
"""

import json
import os
import sys
from pathlib import Path

from services.lib import proc
from tests.compatibility.released import recorded
from tests.harness.scenario import expect_equal
from tools.workspace import repo_root

_PUSH_SECRETS = ("DEPLOY_KEY", "PUSH_TOKEN")


def check(archive: Path, work: Path) -> str:
    """Run this tree's commands on the sample, with fake builds."""
    _run_program("brand.py.in", archive, work)
    return "its outputs are the same, and it takes a hotfix, a promotion and a cut"


def check_rules(archive: Path, work: Path) -> str:
    """Run this tree's commands on a sample that has published rules and a mirror."""
    _run_program("brand_rules.py.in", archive, work)
    return "its outputs are the same, its rules hold, and it takes a second hotfix"


def check_notes(archive: Path, work: Path) -> str:
    """Run this tree's commands on a sample that has release notes and a served copy."""
    _run_program("brand_notes.py.in", archive, work)
    return "its outputs are the same, its waiver and notes hold, and it takes a cut"


def _run_program(name: str, archive: Path, work: Path) -> None:
    """Run a script from this directory in a process of its own, because it patches modules."""
    sample = recorded.unpack(archive, work)
    root = repo_root()
    program = Path(__file__).with_name(name).read_text()
    argv = (sys.executable, "-c", program, sample, work / "vendor")
    proc.run(argv, base=os.environ, env={"PYTHONPATH": str(root)}, cwd=root)


def expect_pipelines(file: Path, output: str) -> None:
    """Compare the `output` of `ci --json`, which writes CI pipelines, with that recorded in `file`.

    Every recorded file and job must still be there, and each job with its recorded fields. There
    may be more files and jobs. A job may have gained variables, and the secret that it pushes with.
    """
    old = json.loads(file.read_bytes())
    new = json.loads(output)
    kept = {name for name, outcome in new["files"].items() if outcome != "removed"}
    expect_equal(old["files"].keys() - kept, set(), f"the files that {file.name} has lost")
    jobs = {job["name"]: job for job in new["jobs"]}
    for job in old["jobs"]:
        now = jobs[job["name"]]
        now["variables"] = [name for name in now["variables"] if name in job["variables"]]
        now["secrets"] = [name for name in now["secrets"] if name not in _PUSH_SECRETS]
        expect_equal(recorded.limited_to(now, job, ()), job, f"{job['name']} in {file.name}")

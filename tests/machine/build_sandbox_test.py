"""The sandbox of build steps, started by root and by another user. That needs two accounts."""

import json
import shlex
from pathlib import Path

from tools.lab import Lab
from tools.sandbox import Sandbox, enter

PRIVATE = "/var/tmp/private"


def in_sandbox(script, binds=()):
    config = json.loads(Sandbox(Path("/"), cwd="/").command(["/bin/sh", "-c", script])[-1])
    config["binds"] = [[source, target, False] for source, target in binds]
    return shlex.join(["python3", "-I", "-S", "/var/tmp/enter.py", json.dumps(config)])


def test_root_and_other_users_get_the_same_sandbox(way):
    with Lab(way) as lab:
        system = lab.start("one")
        system.run("cat >/var/tmp/enter.py", stdin=Path(enter.__file__).read_bytes())
        system.run(f"install -d -m 700 -o core {PRIVATE} && install -d -o core {PRIVATE}/clone")
        system.run(f"echo slot >{PRIVATE}/clone/file")
        script = "id -u; cat /in/file; grep CapEff /proc/self/status; touch /x 2>&1 || true"
        command = in_sandbox(script, [(f"{PRIVATE}/clone", "/in")])
        as_root = system.run(command).text
        as_core = system.run(f"setpriv --reuid=core --regid=core --init-groups {command}").text
    assert as_root == as_core
    assert as_root.startswith("0\nslot\n")
    assert "Read-only file system" in as_root

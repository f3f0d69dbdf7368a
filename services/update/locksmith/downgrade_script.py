"""Release the reboot lock and uncordon the machine, following a plan that `downgrade` wrote.

This script runs under an older OS release. It uses only the standard library and that release's
commands. It exits with status 75 if it has to be run again.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any


def _run(*argv: str, stdin: str = "", environment: Mapping[str, str] | None = None) -> str:
    env = {**os.environ, **(environment or {})}
    return subprocess.check_output(argv, input=stdin, env=env, text=True, timeout=120)


def _release_semaphore(machine: str, etcd: Mapping[str, Any]) -> bool:
    """Give the machine's slot back. Return False if the semaphore has changed meanwhile."""

    def get(key: str) -> str:
        return _run("etcdctl", "get", "--print-value-only", key, environment=environment).strip()

    environment = etcd["environment"]
    key = etcd["semaphore"]
    before = get(key)
    document = json.loads(before or "{}")
    # Nothing is left to do if the slot is free, or was taken again under another token.
    if machine not in (document.get("holders") or ()) or etcd["token"] not in get(etcd["holder"]):
        return True
    document["holders"].remove(machine)
    document["semaphore"] += 1
    after = json.dumps(document, separators=(",", ":"))
    # `etcdctl txn` reads the conditions, the requests on success and those on failure (none here).
    # An empty line ends each list.
    transaction = (
        f"value({json.dumps(key)}) = {json.dumps(before)}\n\n"
        f"put {key} {json.dumps(after)}\ndel {etcd['holder']}\n\n\n"
    )
    return _run("etcdctl", "txn", stdin=transaction, environment=environment).startswith("SUCCESS")


def _release_slot(fleet_lock: Mapping[str, str]) -> bool:
    # The URL may contain a password, so it is not passed as an argument.
    config = f"url = {json.dumps(fleet_lock['url'])}\ndata = {json.dumps(fleet_lock['body'])}\n"
    options = ("-sSg", "-o", os.devnull, "-w", "%{http_code}", "-H", "fleet-lock-protocol: true")
    return _run("curl", *options, "--config", "-", stdin=config) == "200"


def carry_out(path: Path) -> bool:
    """Carry out the plan in a file and delete the plan's files. Return whether that is done."""
    plan = json.loads(path.read_bytes())
    if plan["cordoned"]:
        _run("fleetctl", "uncordon", plan["machine"])
        # The plan is saved, so that a later run does not uncordon the machine again.
        plan["cordoned"] = False
        path.with_suffix(".new").touch(0o600)
        path.with_suffix(".new").write_text(json.dumps(plan))
        path.with_suffix(".new").replace(path)
    # `is-active` fails until the health checks have passed, and the script is then run again.
    if _run("systemctl", "show", "-P", "LoadState", "strake-health.service") != "masked\n":
        _run("systemctl", "is-active", "strake-health.service")
    if plan["member"] and _run("systemctl", "show", "-P", "ActiveState", "etcd") == "activating\n":
        return False
    if "etcd" in plan and not _release_semaphore(plan["machine"], plan["etcd"]):
        return False
    if "fleet_lock" in plan and not _release_slot(plan["fleet_lock"]):
        return False
    for name in plan["files"]:
        Path(name).unlink(missing_ok=True)
    return True


if __name__ == "__main__":
    try:
        sys.exit(0 if carry_out(Path(sys.argv[1])) else 75)
    except (OSError, subprocess.SubprocessError) as error:
        print(f"the reboot lock cannot be released yet: {error}")
        sys.exit(75)

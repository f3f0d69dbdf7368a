"""Corrections to the recorded outputs of released update servers, where this tree should differ.

A *sample* is the data that a released server has stored, with the outputs that it gave. It is named
after the server's commit. `update_server_data` serves that data with this tree's server, and
expects the same outputs. It first calls `correct`, which replaces the outputs that were wrong.

The keys of the tables below are the sample, the group of machines and, for a rollout, its version.
The values are the JSON fields to replace.
"""

import json
import re
from pathlib import Path
from typing import Any

_VARIES = object()
"""Stands for a value that follows the clock, so it is not compared."""
_NOT_STUCK = {"stuck": 0, "stuck_reason": ""}
_ROLLOUTS: dict[tuple[str, str, str], dict[str, Any]] = {
    # The released server stopped this rollout, because machines went silent during their update.
    # Silence does not show that a release is bad, so the rollout is only on hold until they return.
    ("9cd8feb", "kiosk", "402.0.0"): {
        "state": "running",
        "note": "",
        **_NOT_STUCK,
        "progress": {
            "status": "no progress since 2027-01-04 03:21 UTC: on hold: 3 of 3 updates ended in"
            " silence, which is more than 5%",
            "hint": "look at kiosk-3, kiosk-4, kiosk-5 with `instance show`; the rollout goes on"
            " when they work again, or after `instance delete` for retired ones, or after"
            " `rollout reset`",
        },
    },
    # The released server waited for a machine that an operator had told to roll back.
    ("9cd8feb", "batch", "402.0.0"): {
        "members": 1,
        **_NOT_STUCK,
        "evidence": {"default": {"members": 1, "lost": 0, **_NOT_STUCK}},
        "progress": {"needed": 1, "status": _VARIES, "hint": "the rollout goes on by itself"},
    },
    # The recorded hint names no machine. This tree's hint names some once the rollout has stalled.
    ("9cd8feb", "web", "402.0.0"): {"progress": {"hint": _VARIES}},
}
_GROUPS: dict[tuple[str, str], dict[str, Any]] = {("9cd8feb", "kiosk"): {"halts": {}}}
_ADDED_TO_STATUS = re.compile(
    r"(?<=paused) since [\d :-]+ UTC|; \S+ is halted, and still runs on [^\"\n]*"
)


def without_additions(output: str) -> str:
    """Remove the time of a pause from a status, and alarms from a status and from the audit log."""
    if '"rollout.alarm"' in output:
        entries = json.loads(output)
        return json.dumps([entry for entry in entries if entry["action"] != "rollout.alarm"])
    if '"last_delivery_at"' in output:  # An alarm waits for the sample's webhook, which is gone.
        return json.dumps([hook | {"pending": 0, "last_error": ""} for hook in json.loads(output)])
    return _ADDED_TO_STATUS.sub("", output)


def correct(sample: str, expected: Path) -> None:
    """Correct the recorded outputs in the unpacked copy of a sample."""
    for file in expected.glob("*.json"):
        file.write_text(json.dumps(_corrected(sample, json.loads(file.read_bytes()))))
    for file in expected.glob("next-checks.jsonl"):
        checks = [json.loads(line) for line in file.read_text().splitlines()]
        for check in checks:
            # `unproven` is the reason that machines get while their rollout is on hold.
            if check["machine"].startswith("kiosk-") and check["reason"] == "stopped":
                check["reason"] = "unproven"
        file.write_text("\n".join(map(json.dumps, checks)))


def _corrected(sample: str, recorded: Any) -> Any:
    """Return a recorded JSON value of a sample, with the corrections to its rollouts and groups."""
    if isinstance(recorded, list):
        return [_corrected(sample, item) for item in recorded]
    if not isinstance(recorded, dict):
        return recorded
    found = {name: _corrected(sample, value) for name, value in recorded.items()}
    if "created_by" in found and "plan" in found:  # The object is a rollout.
        return _merged(found, _ROLLOUTS.get((sample, found["group_id"], found["version"]), {}))
    if "halts" in found:  # The object is a group.
        return found | _GROUPS.get((sample, found["id"]), {})
    return found


def _merged(old: dict[str, Any], changes: dict[str, Any]) -> dict[str, Any]:
    new = dict(old)
    for name, value in changes.items():
        if value is _VARIES:
            new.pop(name, None)
        else:
            new[name] = _merged(old[name], value) if isinstance(value, dict) else value
    return new

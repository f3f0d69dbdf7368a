"""`/debug/vars`: upstream etcd's expvar variables, without Go's memory statistics."""

from __future__ import annotations

import json
import resource
import sys
from collections.abc import Mapping
from typing import Any

from services.etcd.raft.status import Status


def render(status: Status) -> str:
    """Return a JSON object with one variable per line."""
    variables = {
        "cmdline": sys.argv,
        "file_descriptor_limit": resource.getrlimit(resource.RLIMIT_NOFILE)[0],
        "raft.status": raft_status(status),
    }
    rows = (f"{json.dumps(name)}: {_compact(value)}" for name, value in variables.items())
    return "{\n" + ",\n".join(rows) + "\n}\n"


def raft_status(status: Status) -> Mapping[str, Any]:
    """Return the `raft.status` variable. Member IDs are hexadecimal."""
    hard = status.hard_state
    soft = status.soft_state
    return {
        "id": f"{status.id:x}",
        "term": hard.term,
        "vote": f"{hard.vote:x}",
        "commit": hard.commit,
        "lead": f"{soft.lead:x}",
        "raftState": soft.role.text,
        "applied": status.applied,
        "progress": {
            f"{member:x}": {
                "match": progress.match,
                "next": progress.next,
                "state": progress.state.text,
            }
            for member, progress in status.progress.items()
        },
        "leadtransferee": f"{status.lead_transferee:x}",
    }


def _compact(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))

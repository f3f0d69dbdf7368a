"""Measure the write latency of the local etcd before and during an update. Runs inside a VM.

The JSON output has the latency of each write in seconds (`before` and `during`), and the agent's
peak memory in KiB: `process` is its RSS, and `unit` is its cgroup including the page cache. The
script is sent to the VM as source text, so it imports only the standard library.
"""

from __future__ import annotations

import base64
import json
import subprocess
import sys
import time
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path

_WARM_UP = 200
_WRITES = 1000
_PAUSE_S = 0.01
_PUT = json.dumps({"key": "a2V5", "value": base64.b64encode(bytes(256)).decode()}).encode()
_UPDATE = (
    "busctl", "--quiet", "--timeout=1200", "call",
    "com.coreos.update1", "/com/coreos/update1", "com.coreos.update1.Control",
    "Update", "ss", "", "",
)  # fmt: skip
_AGENT = Path("/sys/fs/cgroup/update.slice/update-engine.service")


def main() -> None:
    """Run the measurement and print the result."""
    etcd = HTTPConnection("127.0.0.1", 2379)
    before = [_write(etcd) for _ in range(_WARM_UP + _WRITES)][_WARM_UP:]
    during = []
    with subprocess.Popen(_UPDATE) as update:
        while update.poll() is None:
            during.append(_write(etcd))
    if update.returncode:
        sys.exit(update.returncode)
    print(json.dumps({"before": before, "during": during, **_peaks()}))


def _peaks() -> dict[str, int]:
    pid = (_AGENT / "cgroup.procs").read_text().split()[0]
    process = Path("/proc", pid, "status").read_text().partition("VmHWM:")[2].split()[0]
    return {"process": int(process), "unit": int((_AGENT / "memory.peak").read_text()) // 1024}


def _write(etcd: HTTPConnection) -> float:
    time.sleep(_PAUSE_S)
    started = time.monotonic()
    etcd.request("POST", "/v3/kv/put", _PUT)
    response = etcd.getresponse()
    body = response.read()
    if response.status != HTTPStatus.OK:
        sys.exit(f"etcd refused a write: {body!r}")
    return time.monotonic() - started


if __name__ == "__main__":
    main()

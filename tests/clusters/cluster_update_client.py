"""An etcd client that writes numbered keys until it is stopped, then verifies them.

    python3 cluster_update_client.py STOP_FILE INTERVAL_SECONDS ADDRESS...

The rollout scenario copies this file to a machine, so it uses only the standard library. It prints
a JSON object with the number of acknowledged writes, the lost ones, and the longest pause.
"""

from __future__ import annotations

import base64
import http.client
import itertools
import json
import sys
import time
from pathlib import Path
from typing import Any

_PREFIX = "rollout/"
_PORT = 2379
_INTERVALS_PER_TIMEOUT = 5
_READ_TIMEOUT_S = 120.0


def _post(address: str, method: str, timeout: float, **fields: str) -> Any:
    """Call a method of the JSON gateway. Returns None if the request fails."""
    body = {name: base64.b64encode(value.encode()).decode() for name, value in fields.items()}
    connection = http.client.HTTPConnection(address, _PORT, timeout=timeout)
    try:
        connection.request("POST", f"/v3/kv/{method}", json.dumps(body))
        response = connection.getresponse()
        return json.load(response) if response.status == http.HTTPStatus.OK else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def write(addresses: list[str], stop: Path, interval: float) -> tuple[set[str], float]:
    """Write until `stop` exists, and return the acknowledged keys and the longest pause."""
    members = itertools.cycle(addresses)
    address = next(members)
    keys = set()
    last = time.monotonic()
    longest = 0.0
    for number in itertools.count():
        if stop.exists():
            break
        key = f"{_PREFIX}{number}"
        if (
            _post(address, "put", _INTERVALS_PER_TIMEOUT * interval, key=key, value="written")
            is None
        ):
            address = next(members)
        else:
            keys.add(key)
            now = time.monotonic()
            last, longest = now, max(longest, now - last)
        time.sleep(interval)
    return keys, max(longest, time.monotonic() - last)


def stored(address: str) -> set[str]:
    """Return the keys that a member has."""
    end = _PREFIX[:-1] + chr(ord(_PREFIX[-1]) + 1)
    found = _post(address, "range", _READ_TIMEOUT_S, key=_PREFIX, range_end=end)
    if found is None:
        sys.exit(f"cannot read the keys from {address}")
    return {base64.b64decode(entry["key"]).decode() for entry in found.get("kvs", ())}


def main(stop: str, interval: str, *addresses: str) -> None:
    """Write, compare the acknowledged keys with those of every member, and print the result."""
    keys, pause = write(list(addresses), Path(stop), float(interval))
    lost = {key for address in addresses for key in keys - stored(address)}
    print(json.dumps({"acknowledged": len(keys), "lost": sorted(lost), "pause": pause}))


if __name__ == "__main__":
    main(*sys.argv[1:])

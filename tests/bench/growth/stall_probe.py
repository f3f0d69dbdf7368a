"""Read from an etcd server every 20 ms: `python stall_probe.py HOST:PORT`.

For each line of input, print the seconds of the slowest read since the previous line. This is a
process of its own, so that the benchmark's work on a large response does not count as a stall.
"""

import select
import sys
import time
from http.client import HTTPConnection, HTTPException

_INTERVAL_S = 0.02


def _main() -> None:
    connection = HTTPConnection(sys.argv[1], timeout=600)
    slowest = 0.0
    while True:
        if select.select([sys.stdin], [], [], _INTERVAL_S)[0]:
            if not sys.stdin.readline():
                return
            print(slowest, flush=True)
            slowest = 0.0
            continue
        started = time.monotonic()
        try:
            connection.request("GET", "/readyz/linearizable_read")
            connection.getresponse().read()
        except (OSError, HTTPException):  # A job restarts the server.
            connection.close()
        slowest = max(slowest, time.monotonic() - started)


if __name__ == "__main__":
    _main()

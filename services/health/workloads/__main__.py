"""The programs of strake-workloads-record.service (`record`) and strake-workloads.service."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from services.health.workloads import steps
from services.health.workloads.this_machine import ThisMachine
from services.lib.cli.exits import report_errors
from services.lib.machine.workloads import WorkloadFiles


@report_errors()
def main(argv: Sequence[str]) -> int:
    """Run `record` or `check`, and return the exit status."""
    host = ThisMachine()
    files = WorkloadFiles()
    if list(argv) == ["record"]:
        record = steps.record(host, files)
        print(f"{len(record.workloads)} units and containers must run again after the update")
        return 0
    failure = steps.check(host, files)
    if not failure:
        return 0
    for workload, cause in failure.causes.items():
        print(f"<3>UNHEALTHY: {workload} {cause}")  # `<3>` makes it an error in the journal.
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

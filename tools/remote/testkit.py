"""Workers on the loopback interface, and shell scripts as actions."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tools.remote import action
from tools.remote.client import Client
from tools.remote.endpoint import Endpoint
from tools.remote.execution import Execution, Result
from tools.remote.merkle import Entries
from tools.remote.worker.server import Settings, serve


@contextmanager
def worker(directory: Path, port: int = 0, log: list[str] | None = None) -> Iterator[Endpoint]:
    """Run a worker in this process."""
    with serve(Settings(directory, port=port), ([] if log is None else log).append) as bound:
        yield Endpoint(f"grpc://127.0.0.1:{bound}")


def script(
    text: str, outputs: Sequence[str] = ("out",), inputs: Entries | None = None
) -> action.Action:
    """Return the action that runs a shell script."""
    return action.create(["/bin/sh", "-c", text], {"PATH": "/usr/bin:/bin"}, inputs or {}, outputs)


def run(
    endpoint: Endpoint,
    request: action.Action,
    directory: Path,
    report: Callable[[str], None] = lambda _: None,
) -> Result:
    """Run an action, and write its outputs to `directory`."""
    with Client(endpoint) as client:
        return Execution(client, request, report).run(directory)

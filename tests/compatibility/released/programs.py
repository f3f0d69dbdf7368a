"""Run this tree's programs as a user would, with `./strake`."""

import os
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from services.lib.http.client import Client
from services.lib.http.errors import HttpError
from services.lib.proc import run
from tests.harness.scenario import expect, wait_until
from tools.workspace import repo_root

TIMEOUT_S = 900.0
_RESPONSE_BYTES = 10 << 20


def output(*argv: str | Path, env: Mapping[str, str] | None = None) -> str:
    """Run a command in the source tree and return its output. Raises ProgramError."""
    return run(argv, cwd=repo_root(), env=env, base=os.environ, timeout=TIMEOUT_S).text


def program(name: str, *arguments: str | Path, env: Mapping[str, str] | None = None) -> str:
    """Run one of the programs of `./strake run` and return its output. Raises ProgramError."""
    return output(repo_root() / "strake", "run", name, *arguments, env=env)


def get(url: str, login: tuple[str, str] | None = None) -> str:
    """Return the body of a local server's response. Raises HttpError."""
    return Client(login=login, proxies={}).read(url, _RESPONSE_BYTES).decode()


@contextmanager
def server(name: str, *arguments: str | Path, ready: str, work: Path) -> Iterator[None]:
    """Run a program of `./strake run`, from when the URL `ready` answers until the block ends."""
    log = work / f"{name}.log"
    argv: list[str | Path] = [repo_root() / "strake", "run", name, *arguments]

    def answers() -> bool:
        expect(process.poll() is None, f"{name} has exited: {log.read_text()}")
        try:
            return bool(get(ready))
        except HttpError:
            return False

    with (
        log.open("wb") as file,
        subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=file, stderr=file) as process,
    ):
        try:
            wait_until(answers, f"{name} answers at {ready}", interval=0.1, explain=log.read_text)
            yield
        finally:
            process.kill()

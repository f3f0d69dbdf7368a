"""Run an update server for a scenario, and steer it through its REST API as an operator would."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import urlsplit

from services.lib.omaha import OS_APP_ID
from services.lib.release.version import Version
from services.update_server.ctl.client import Client
from tests.harness.releases.repository import CHANNEL
from tests.harness.scenario import expect, wait_until
from tools.buildsystem.interpreter import same_python

GROUP = f"apps/{OS_APP_ID}/groups/{CHANNEL}"
"""The route of the group that the server creates for the channel."""

_START_TIMEOUT_S = 120


class UpdateServer:
    """A running update server. `api` sends requests with the first admin token."""

    unplugged = False

    def __init__(self, url: str, token: str) -> None:
        self.url = url
        self.token = token
        self.server_port = urlsplit(url).port or 80
        options = {"debug": False, "user": "", "ca-file": None, "skip-ssl-verify": False}
        self.api = Client({"server": url, "key": token, **options})

    @property
    def welcome(self) -> str:
        """The lines that tell a user where to watch."""
        return (
            f"watch it at {self.url}/\nsign in with the token {self.token}\n"
            f"or from a shell: export UPDATECTL_SERVER={self.url} UPDATECTL_KEY={self.token}"
        )

    def set_policy(self, **settings: object) -> None:
        """Change settings of the group's policy."""
        self.api.send("PATCH", GROUP, {"policy": settings})

    def start_rollout(self, version: Version, plan: dict[str, object]) -> str:
        """Start a rollout once the server has seen the release, and return the rollout's route."""
        self.wait_for_release(version)
        body = {"version": str(version), "plan": plan}
        return f"rollouts/{self.api.send('POST', f'{GROUP}/rollouts', body)['id']}"

    def wait_for_release(self, version: Version) -> None:
        """Wait until a newly published release is the channel's version."""
        wait_until(
            lambda: self.api.get(GROUP)["channel_version"] == str(version),
            f"the server has found {version} in the repository",
            _START_TIMEOUT_S,
        )


@contextmanager
def running(repository: Path, directory: Path, listen: str) -> Iterator[UpdateServer]:
    """Run `update-server` with its data and its log in `directory`."""
    log = directory / "update-server.log"
    argv = [*same_python(), "-m", "services.update_server", "--repository", str(repository)]
    argv += ["--data-dir", str(directory / "data"), "--listen", listen]
    with log.open("wb") as output:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def announced() -> UpdateServer | None:
        text = log.read_text(errors="replace")
        expect(process.poll() is None, f"the update server did not start: {text.strip()}")
        url = re.search(r"http://[^/\s]+(?=[/\s])", text)
        token = re.search(r"upd_\w+(?=\s)", text)
        return UpdateServer(url[0], token[0]) if url and token else None

    try:
        yield wait_until(announced, "the update server has started", _START_TIMEOUT_S)
    finally:
        process.terminate()
        try:
            process.wait(10)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

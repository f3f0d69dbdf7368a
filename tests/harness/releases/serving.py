"""Serve an update repository on the loopback interface during a scenario."""

import datetime
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from release.publishing.serve import PageSettings, Server
from release.publishing.serve.watch import BackgroundVerifier
from release.publishing.theme import Theme
from tests.harness.registry import splice
from tests.harness.servers import in_thread


class RepositoryServer(Server):
    """A repository server that simulates a network outage while `unplugged` is set."""

    unplugged = False
    _relay_port: int | None = None

    @contextmanager
    def relaying(self, port: int) -> Iterator[None]:
        """Let another server on loopback answer in the block. A guest can reach only one port."""
        self._relay_port = port
        try:
            yield
        finally:
            self._relay_port = None

    def finish_request(self, request: Any, client_address: Any) -> None:
        """Answer a connection, or relay it."""
        if self._relay_port is None:
            super().finish_request(request, client_address)
        else:
            splice(request, self._relay_port)

    def verify_request(self, request: object, client_address: object) -> bool:
        """Drop every connection while the server is unplugged."""
        return not self.unplugged


@contextmanager
def serve_repository(directory: Path, root: bytes) -> Iterator[RepositoryServer]:
    """Serve the repository in `directory`. `root` is the trusted TUF root that verifies it."""
    watch = BackgroundVerifier(directory, root, lambda: datetime.datetime.now(datetime.UTC))
    server = RepositoryServer(directory, watch, "127.0.0.1", 0, PageSettings(Theme("Trial")))
    with server, in_thread(server):
        yield server

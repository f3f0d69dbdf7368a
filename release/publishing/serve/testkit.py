"""Run a repository server in tests."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from release.publishing.serve import PageSettings, Server
from release.publishing.serve.watch import BackgroundVerifier
from release.publishing.theme import Theme
from release.repository import Repository
from release.testkit import NOW, pinned_root


@contextmanager
def serving(repository: Repository, title: str = "Releases") -> Iterator[Server]:
    """Serve on a free port of the loopback interface until the block ends."""
    directory = repository.store.directory
    watch = BackgroundVerifier(directory, pinned_root(repository.keys), lambda: NOW)
    server = Server(directory, watch, "127.0.0.1", 0, PageSettings(Theme(title)))
    thread = threading.Thread(target=server.serve_forever, args=(0.01,))
    thread.start()
    try:
        yield server
    finally:
        server.shutdown()
        thread.join()
        server.server_close()

"""The download page of the repository that the tutorial "Your first release" leaves behind."""

from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.harness.browser import chromium
from tests.harness.scenario.context import Context
from tests.harness.scenario.errors import CannotRun
from tests.harness.servers import in_thread
from tests.recordings import pictures

_REPOSITORY = "dist/repository-acme"


def record(context: Context, root: Path) -> None:
    """Record the picture of the front page.

    Raises:
        CannotRun: the tutorial's repository does not exist.
    """
    if not (root / _REPOSITORY / "index.html").is_file():
        raise CannotRun(
            f"there is no download page in {_REPOSITORY}", "follow docs/release/first-release.md"
        )
    files = partial(SimpleHTTPRequestHandler, directory=str(root / _REPOSITORY))
    server = ThreadingHTTPServer(("127.0.0.1", 0), files)
    with server, in_thread(server), chromium() as browser:
        browser.open(f"http://127.0.0.1:{server.server_port}/", width=pictures.WIDTH)
        pictures.save(browser, root, "release-page", 1000)
    context.log("recorded the download page")

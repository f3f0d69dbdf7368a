"""A headless browser for tests: the locked Chromium, driven over the DevTools protocol.

    with chromium() as browser:
        browser.open("http://127.0.0.1:8080/", width=400)
        browser.click("button")
        browser.wait_for_text("#result", "done")
        assert browser.errors == []

The browser can reach only 127.0.0.1 and names under .localhost. Tests that use it need HOME and
XDG_CACHE_HOME to find the package cache.
"""

import itertools
import json
import socket
import subprocess
import time
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from services.lib.errors import StrakeError
from tests.harness.programs import package_tree
from tools.sandbox import Network, Sandbox

_TIMEOUT_S = 120.0
_POLL_S = 0.05
_HEIGHT = 900
_COMMAND = (
    # Chromium reads DevTools messages from descriptor 3 and writes them to descriptor 4.
    "dash", "-c", 'exec "$@" 3<&0 4<&0', "-",
    "/usr/lib/chromium/chromium-headless-shell",
    "--remote-debugging-pipe",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE *.localhost",
    "--disable-background-networking",
    "--no-sandbox",  # It already runs in the project's sandbox, as root.
    "--log-level=3",  # Only fatal errors. `Browser.errors` has those of the pages.
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--user-data-dir=/tmp/profile",
)  # fmt: skip


class BrowserError(StrakeError):
    """The browser exited or rejected a command, or a wait timed out."""


class Browser:
    """A browser tab. Selectors are CSS selectors. Every method may raise BrowserError."""

    def __init__(self, pipe: socket.socket) -> None:
        self.errors: list[str] = []
        """The current page's uncaught exceptions, failed requests and CSP violations."""
        self._pipe = pipe
        self._received = b""
        self._ids = itertools.count(1)
        self._session: dict[str, str] = {}
        target = self.call("Target.createTarget", url="about:blank")
        self._session = self.call("Target.attachToTarget", flatten=True, **target)
        self.call("Runtime.enable")
        self.call("Log.enable")

    def open(self, url: str, *, width: int = 1280, dark: bool = False) -> None:
        """Load a page in a window that is `width` pixels wide."""
        self.call("Page.navigate", url="about:blank")
        size = {"width": width, "height": _HEIGHT, "deviceScaleFactor": 1, "mobile": False}
        self.call("Emulation.setDeviceMetricsOverride", **size)
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self.call("Emulation.setEmulatedMedia", features=[scheme])
        self.wait_for("location.href === 'about:blank'")
        self.errors.clear()
        if failure := self.call("Page.navigate", url=url).get("errorText"):
            raise BrowserError(f"cannot open {url}: {failure}")
        self.wait_for("location.href !== 'about:blank' && document.readyState === 'complete'")

    def evaluate(self, expression: str) -> Any:
        """Evaluate a JavaScript expression in the page and return its value."""
        reply = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        if "exceptionDetails" in reply:
            raise BrowserError(f"{expression}: {_exception(reply)}")
        return reply["result"].get("value")

    def wait_for(self, expression: str) -> None:
        """Wait until a JavaScript expression is true."""
        deadline = time.monotonic() + _TIMEOUT_S
        while not self.evaluate(f"Boolean({expression})"):
            if time.monotonic() > deadline:
                shown = self.text("body")
                raise BrowserError(f"never true: {expression}; {self.errors}; page: {shown!r}")
            time.sleep(_POLL_S)

    def text(self, selector: str) -> str:
        """Return the visible text of an element."""
        return str(self.evaluate(f"{_element(selector)}.innerText"))

    def wait_for_text(self, selector: str, text: str) -> None:
        """Wait until an element is visible and contains `text`."""
        element = _element(selector)
        self.wait_for(
            f"{element}?.checkVisibility() && {element}.innerText.includes({json.dumps(text)})"
        )

    def click(self, selector: str) -> None:
        """Click an element as soon as it is visible."""
        self.wait_for(f"{_element(selector)}?.checkVisibility()")
        self.evaluate(f"{_element(selector)}.focus(); {_element(selector)}.click()")

    def type(self, selector: str, text: str) -> None:
        """Enter text in a field."""
        self.click(selector)
        self.call("Input.insertText", text=text)

    def scrolls_sideways(self) -> bool:
        """Return whether the page is wider than its window."""
        root = "document.documentElement"
        return bool(self.evaluate(f"{root}.scrollWidth > {root}.clientWidth"))

    def screenshot(self) -> bytes:
        """Return a PNG screenshot of the whole page."""
        return b64decode(self.call("Page.captureScreenshot", captureBeyondViewport=True)["data"])

    def call(self, method: str, **parameters: object) -> dict[str, Any]:
        """Send a DevTools protocol command and return its result."""
        request = {"id": next(self._ids), "method": method, "params": parameters, **self._session}
        try:
            self._pipe.sendall(json.dumps(request).encode() + b"\0")
            while (message := self._receive()).get("id") != request["id"]:
                self._handle_event(message["method"], message["params"])
        except (OSError, EOFError) as error:
            raise BrowserError(f"the browser did not respond to {method}: {error!r}") from error
        if "error" in message:
            raise BrowserError(f"{method}: {message['error']['message']}")
        return dict(message["result"])

    def _receive(self) -> dict[str, Any]:
        while b"\0" not in self._received:
            if not (data := self._pipe.recv(1 << 20)):
                raise EOFError
            self._received += data
        message, _, self._received = self._received.partition(b"\0")
        return dict(json.loads(message))

    def _handle_event(self, event: str, details: dict[str, Any]) -> None:
        if event == "Runtime.exceptionThrown":
            self.errors.append(_exception(details))
        elif event == "Log.entryAdded" and (entry := details["entry"])["level"] == "error":
            self.errors.append(f"{entry.get('url', '')}: {entry['text']}")


@contextmanager
def chromium() -> Iterator[Browser]:
    """Start a browser with an empty profile. Raises BrowserError, DebianError."""
    command = Sandbox(package_tree("browser"), network=Network.HOST).command(_COMMAND)
    ours, theirs = socket.socketpair()
    with ours, theirs, subprocess.Popen(command, stdin=theirs.fileno()) as process:
        theirs.close()
        ours.settimeout(_TIMEOUT_S)
        try:
            yield Browser(ours)
        finally:
            process.kill()


def _element(selector: str) -> str:
    return f"document.querySelector({json.dumps(selector)})"


def _exception(message: dict[str, Any]) -> str:
    details = message["exceptionDetails"]
    return str(details.get("exception", {}).get("description", details["text"]))

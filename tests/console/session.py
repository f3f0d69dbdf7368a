"""A browser that is logged in to the web console of a system under test."""

import json
import time
from base64 import b64decode
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from tests.harness.browser import Browser
from tests.harness.scenario import wait_until

_TIMEOUT_S = 900.0
"""Cockpit's Services page reads every unit. That takes an emulated machine minutes."""
_POLL_S = 0.2
_LOADED = "document.readyState === 'complete' && document.body.innerText.trim()"
_FRAME = (
    "[...document.querySelectorAll('iframe.container-frame')]"
    ".find(frame => frame.checkVisibility())?.contentWindow"
)


@dataclass
class Console:
    """Cockpit in a browser tab. Expressions and selectors apply to the frame of the current page.

    In expressions, `window` and `document` are those of that frame. Every method may raise
    BrowserError, or ScenarioError if it waits in vain.

    Attributes:
        run: runs a shell command as root on the system, and returns its output.
        link: returns a new login link for a user.
    """

    browser: Browser
    run: Callable[[str], str]
    link: Callable[[str], str]
    origin: str = ""

    def log_in(self, user: str = "core") -> None:
        """Start a new session with a one-time token."""
        self.follow(self.link(user))
        self.wait_for_shell()

    def wait_for_shell(self) -> None:
        """Wait until a login has succeeded, and its first page is shown."""
        self.wait_for(_LOADED)

    def follow(self, link: str) -> None:
        """Open a login link in a browser without a session."""
        self.origin = f"http://{urlsplit(link).netloc}"
        self.browser.call("Network.clearBrowserCookies")
        self.browser.open(link)

    def open(self, path: str, *, width: int = 1280, dark: bool = False) -> None:
        """Load a page, such as /system/logs, in the shell."""
        self.browser.open(self.origin + path, width=width, dark=dark)
        self.wait_for(_LOADED)

    def visit(self, path: str) -> None:
        """Go to a page as the menu does, which is faster than loading the shell again."""
        frame = json.dumps(f"cockpit1:localhost{path.partition('#')[0]}")
        self.evaluate(f"window.cockpit.jump({json.dumps(path)})")
        self.wait_for(f"window.name === {frame} && {_LOADED}")

    def resize(self, width: int) -> None:
        """Change the width of the window."""
        self._resize(width, self.browser.evaluate("innerHeight"))

    def evaluate(self, expression: str) -> Any:
        """Return the value of a JavaScript expression, or None while no page is shown."""
        function = (
            f"(window, document = window?.document) => document?.body ? ({expression}) : null"
        )
        return self.browser.evaluate(f"({function})({_FRAME})")

    def wait_for(self, expression: str, timeout: float = _TIMEOUT_S) -> None:
        """Wait until a JavaScript expression is true."""

        def page() -> str:
            shown = self.text("body") or self.browser.text("body")
            return f"{self.browser.errors}; page: {shown[:2000]!r}"

        is_true = partial(self.evaluate, f"Boolean({expression})")
        wait_until(is_true, f"this is true: {expression}", timeout, interval=_POLL_S, explain=page)

    def text(self, selector: str) -> str:
        """Return the visible text of an element, or "" if there is none."""
        return str(self.evaluate(f"{_element(selector)}?.innerText") or "")

    def wait_for_text(self, selector: str, text: str, timeout: float = _TIMEOUT_S) -> None:
        """Wait until a visible element matches the selector and contains `text`."""
        self.wait_for(_element(selector, text), timeout)

    def click(self, selector: str, text: str = "") -> None:
        """Click the first visible element that matches and contains `text`, once it is enabled."""
        click = "found => found && !found.disabled && (found.focus(), found.click(), true)"
        self.wait_for(f"({click})({_element(selector, text)})")

    def type(self, selector: str, text: str) -> None:
        """Replace the content of a field."""
        self.click(selector)
        self.evaluate(f"{_element(selector)}.select?.()")
        self.browser.call("Input.insertText", text=text)

    def press_enter(self) -> None:
        """Press the Enter key."""
        key = {"key": "Enter", "code": "Enter", "windowsVirtualKeyCode": 13}
        self.browser.call("Input.dispatchKeyEvent", type="keyDown", text="\r", **key)
        self.browser.call("Input.dispatchKeyEvent", type="keyUp", **key)

    def scrolls_sideways(self) -> bool:
        """Return whether the page is wider than its frame."""
        root = "document.documentElement"
        return bool(self.evaluate(f"{root}.scrollWidth > {root}.clientWidth"))

    def screenshot(self, path: Path | str, *, height: int | None = None) -> None:
        """Save a PNG of the window. Pages scroll in their frame, so `height` shows more of them."""
        width, before = self.browser.evaluate("[innerWidth, innerHeight]")
        self._resize(width, height or before)
        time.sleep(_POLL_S)
        Path(path).write_bytes(b64decode(self.browser.call("Page.captureScreenshot")["data"]))
        self._resize(width, before)

    def _resize(self, width: int, height: int) -> None:
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.browser.call("Emulation.setDeviceMetricsOverride", **size)


def _element(selector: str, text: str = "") -> str:
    return (
        f"[...document.querySelectorAll({json.dumps(selector)})].find(each => "
        f"each.checkVisibility() && (each.innerText ?? '').includes({json.dumps(text)}))"
    )

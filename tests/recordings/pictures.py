"""Save the top of a web page as one of the manual's pictures."""

from base64 import b64decode
from pathlib import Path

from services.lib.files import write
from tests.harness.browser import Browser

WIDTH = 1100
"""The width of the window, in pixels."""


def save(browser: Browser, root: Path, name: str, height: int) -> None:
    """Write the first `height` pixels of the open page to docs/images in the source tree `root`."""
    clip = {"x": 0, "y": 0, "width": WIDTH, "height": height, "scale": 1}
    taken = browser.call("Page.captureScreenshot", clip=clip, captureBeyondViewport=True)
    write(root / f"docs/images/{name}.png", b64decode(taken["data"]))

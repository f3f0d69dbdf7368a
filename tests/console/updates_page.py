"""The web console's page "Updates", as an administrator uses it.

Both steps end with a staged release. With automatic reboots off, `reboot` then starts it.
"""

from tests.console.containers_page import submit
from tests.console.session import Console
from tests.harness.scenario import expect

_ENABLED = '[aria-disabled="false"]'
_AGENT_S = 1800.0
"""The agent has a low priority, so it waits while Cockpit keeps an emulated machine busy."""


def install_update(console: Console, version: str) -> None:
    """Check for updates, review the release, and install it."""
    console.visit("/updates")
    console.click(f"#update{_ENABLED}")
    _wait_for_text(console, "dialog", f"Install {version}")
    submit(console)
    _wait_for_text(console, "#status", f"Reboot needed to start {version}")
    console.wait_for_text("#slots", "boots next")


def roll_back(console: Console) -> None:
    """Select the release in the other slot for the next boot. The running one must be good."""
    console.visit("/updates")
    console.click(f"#roll-back{_ENABLED}")
    console.wait_for_text("dialog", "does not install it again")
    submit(console)
    _wait_for_text(console, "#status", "Reboot needed to start")
    console.wait_for_text("#slots", "boots next")


def reboot(console: Console) -> None:
    """Ask for the pending reboot, and return without waiting for it."""
    console.visit("/updates")
    console.click(f"#reboot{_ENABLED}")
    console.click("#dialog-submit")


def _wait_for_text(console: Console, selector: str, text: str) -> None:
    """Wait for a text, but fail at once if the page shows an error instead."""
    error = "#notices .danger, #notices .info"
    shown = f"document.querySelector({selector!r})?.innerText.includes({text!r})"
    console.wait_for(f"{shown} || document.querySelector({error!r})", _AGENT_S)
    message = console.text(error)
    expect(not message, f"the page says: {message}")

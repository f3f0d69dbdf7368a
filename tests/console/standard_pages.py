"""The web console's login and Cockpit's own pages, as an administrator uses them."""

import json
import secrets
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from tests.console.session import Console
from tests.harness.browser import BrowserError
from tests.harness.scenario import ScenarioError, expect, wait_until

_UNIT = "console-trial.service"
_LINE = "started <b>number</b>"
"""The service's log line. Its markup must stay text."""
_SERVICE = f"""\
cat >/etc/systemd/system/{_UNIT} <<'END'
[Service]
ExecStart=sh -c 'echo "<3>{_LINE} $$INVOCATION_ID"; exec sleep infinity'
END
systemctl start {_UNIT}"""
_IMAGE = "localhost/console-trial"
_PROBLEMS = (
    {"kind": "disk-full", "severity": "critical", "message": "Trial: <b>full</b>"},
    {"kind": "backup", "severity": "warning", "message": "Trial: no backup"},
)
"""The page Storage reports the first, and the page Health the second."""
_PROBLEMS_FILE = "/run/strake/problems/console-trial.json"
_EXPIRE = """sed -i -E 's/"expires": [0-9.]+/"expires": 1/' /run/strake/console-tokens/*"""
_PROCESSES = "ps -eo args | grep '[c]ockpit-[a-z]' || true"
_IDLE_S = 400.0
_SETTLE_S = 3.0
WIDTHS = (1280, 400)


def refuse_bad_tokens(console: Console) -> None:
    """Check that used, expired, forged and other users' tokens let nobody in."""
    console.run("id trial-guest || useradd --create-home trial-guest")
    used = console.link("core")
    console.follow(used)
    console.wait_for_shell()
    expired = console.link("core")
    console.run(_EXPIRE)
    links = {
        "a used token": used,
        "an expired token": expired,
        "a token that this machine did not issue": used[:-48] + secrets.token_hex(24),
        "another user's token": console.link("trial-guest").replace("trial-guest", "core"),
    }
    for name, link in links.items():
        console.follow(link)
        console.browser.wait_for("!document.querySelector('#token-failure[hidden]')")
        expect(
            "has been used" in console.browser.text("body"),
            f"{name} was not refused: {console.browser.text('body')}",
        )


def log_in_with_password(console: Console) -> None:
    """Log in through the form, as a user without sudo, who gets limited access."""
    password = secrets.token_hex(8)
    browser = console.browser
    console.run(f"echo trial-guest:{password} | chpasswd")
    console.follow(f"{console.origin}/")
    browser.wait_for_text("#brand", console.run('. /etc/os-release; echo "$NAME"').strip())
    browser.type("#login-user-input", "trial-guest")
    browser.type("#login-password-input", password)
    browser.click("#login-button")
    console.wait_for_shell()
    browser.wait_for_text("#topnav", "Limited access")


def start_service(console: Console) -> None:
    """Start a new service. Do so before the login, at which Cockpit reads all units."""
    console.run(_SERVICE)


def restart_service(console: Console) -> None:
    """Restart the service of `start_service`, and find the line that its new process logs."""
    invocation = f"systemctl show --value --property=InvocationID {_UNIT}"
    before = console.run(invocation).strip()
    console.browser.wait_for_text("#topnav", "Administrative access")
    console.visit(f"/system/services#/{_UNIT}")
    console.click(".service-top-panel button.pf-v6-c-menu-toggle")
    console.click("[role=menuitem]", "Restart")

    def new_invocation() -> str | None:
        found = console.run(invocation).strip()
        return None if found == before else found

    after = wait_until(new_invocation, f"the page has restarted {_UNIT}", _IDLE_S, interval=1)
    console.visit("/system/logs")
    console.wait_for_text(".cockpit-log-message", f"{_LINE} {after}")


def use_terminal(console: Console) -> None:
    """Run a command in the terminal."""
    console.visit("/system/terminal")
    console.wait_for_text(".xterm-accessibility-tree", "core@")
    console.evaluate("document.querySelector('.xterm-helper-textarea').focus()")
    for character in "sudo id":
        console.browser.call("Input.dispatchKeyEvent", type="char", text=character)
    console.press_enter()
    console.wait_for_text(".xterm-accessibility-tree", "uid=0(root)")


def create_account(console: Console) -> None:
    """Create an account with a password."""
    password = secrets.token_urlsafe(16)
    console.visit("/users")
    console.click("#accounts-create")
    console.type("#accounts-create-real-name", "Trial")
    console.type("#accounts-create-user-name", "trial-new")
    console.type("#accounts-create-password-pw1", password)
    console.type("#accounts-create-password-pw2", password)
    console.click("#accounts-create-dialog button.apply")
    console.wait_for("!document.querySelector('#accounts-create-dialog')")
    console.wait_for_text("#accounts-list", "trial-new")
    expect(
        console.run("passwd --status trial-new").split()[1] == "P",
        "the new account has no password",
    )


def see_problems(console: Console) -> None:
    """Find problems on the Health card, and see Cockpit's patched pages tell the truth."""
    console.run(f"echo '{json.dumps(_PROBLEMS)}' >{_PROBLEMS_FILE}")
    try:
        console.open("/system")
        for problem in _PROBLEMS:
            console.wait_for_text(".system-health", problem["message"])
    finally:
        console.run(f"rm {_PROBLEMS_FILE}")
    console.visit("/users#/core")
    console.wait_for_text("#other-keys", "authorized-keys core")


def see_podman(console: Console) -> None:
    """Find an image and a container of root on the Podman page."""
    console.run(
        f"tar -cC /usr/bin true | podman import --quiet - {_IMAGE} && "
        f"podman create --name trial-container --network none {_IMAGE} /true"
    )
    console.visit("/podman#/?container=all")
    console.wait_for_text("#containers-containers", "trial-container")
    console.wait_for_text("#containers-containers", _IMAGE)
    # podman's own rule for unused images would remove those of stopped units.
    console.run(f"tar -cC /usr/bin false | podman import --quiet - {_IMAGE}-unused")
    console.click("#image-actions-dropdown")
    console.wait_for("!document.querySelector('#prune-unused-images-button:is(:disabled)')")
    console.click("#prune-unused-images-button")
    console.browser.wait_for("location.pathname === '/storage'")
    console.run(f"podman rmi {_IMAGE}-unused")


def photograph(console: Console, directory: Path) -> Iterator[str]:
    """Save screenshots of each page in the menu, and of its tabs. Yield what is wrong with them."""
    links = "[...document.querySelectorAll('#host-apps .nav-item > a')]"
    tabs = "[...document.querySelectorAll('nav.tabs > [aria-current=false]')].map(tab => tab.id)"
    for path in dict.fromkeys(console.browser.evaluate(f"{links}.map(link => link.pathname)")):
        name = path.strip("/").replace("/", "-")
        console.visit(path)
        yield from _photograph(console, directory, name)
        for tab in console.evaluate(tabs):
            console.click(f"#{tab}")
            console.wait_for(f"document.getElementById({tab!r}).ariaCurrent === 'true'")
            console.evaluate("document.activeElement.blur()")
            yield from _photograph(console, directory, f"{name}-{tab.removeprefix('tab-')}")


def _photograph(console: Console, directory: Path, name: str) -> Iterator[str]:
    try:
        console.wait_for(r"!/^\s*Loading\b/m.test(document.body.innerText)")
    except BrowserError, ScenarioError:
        yield f"{name} does not finish loading"
    for width in WIDTHS:
        console.resize(width)
        time.sleep(_SETTLE_S)
        console.screenshot(directory / f"{name}-{width}.png")
        if console.scrolls_sideways():
            yield f"{name} scrolls sideways at {width} px"
    console.resize(WIDTHS[0])


def wait_until_idle(console: Console) -> float:
    """Return the seconds until the web console's last process has exited."""
    started = time.monotonic()
    running = partial(console.run, _PROCESSES)
    wait_until(
        lambda: not running().strip(), "no process is left", _IDLE_S, interval=5, explain=running
    )
    return time.monotonic() - started

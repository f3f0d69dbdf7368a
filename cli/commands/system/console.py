"""`./strake console`: open a machine's web console in the browser, logged in through SSH."""

import json
import os
import select
import sys
import time
import webbrowser
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import click

from cli.builds import image_target, run_build
from cli.machines import find_machine, ssh_destination, vm_programs, wait_for_ssh
from cli.options.image_variant import brand_option
from cli.progress.builds import spinner
from services.console.tunnel import NotEnabledError, SshTarget, Tunnel, TunnelError, connected
from services.lib.errors import StrakeError
from tools.vm.launch import vm_dir
from tools.vm.state import DEFAULT_NAME, running

_TARGET = "os/image:cockpit-sysext"
_RECONNECT_S = 900.0
_RETRY_S = 3.0
_COPY = """
mkdir -p /var/lib/extensions
cat >/var/lib/extensions/.cockpit
mv /var/lib/extensions/.cockpit /var/lib/extensions/cockpit.raw
systemctl restart systemd-sysext
systemctl daemon-reload
test -x /usr/lib/strake/console || {
    rm /var/lib/extensions/cockpit.raw
    echo 'error: the machine runs another release or brand than the extension is built for' >&2
    echo 'hint: pass the --brand that you gave to boot, or boot the machine again' >&2
    exit 1
}
systemctl start cockpit.socket
"""
"""The script that loads a local build of the extension, which it reads from standard input.

systemd-sysext ignores an extension that was built for another release. The console's program is
then missing, and the script removes the file again. Otherwise the file stays, and the machine's
extension manager adopts it at the next boot.
"""


@click.command()
@click.option(
    "--host",
    metavar="[USER@]ADDRESS",
    help="Connect to this machine with your ssh, instead of the one from ./strake boot.",
)
@click.option("--name", help=f"Name of the machine from ./strake boot.  [default: {DEFAULT_NAME}]")
@brand_option
@click.option("--enable", is_flag=True, help="With --host: enable the extension if it is missing.")
@click.option("--user", help="Log in as this account.  [default: the user of the connection]")
@click.option("--port", type=click.IntRange(1, 65535), help="Local port.  [default: a free one]")
@click.option("--no-browser", is_flag=True, help="Only print the link.")
@click.option("--json", "as_json", is_flag=True, help="Only print each link, as a line of JSON.")
def console(
    host: str | None,
    name: str | None,
    brand: str,
    enable: bool,
    user: str | None,
    port: int | None,
    no_browser: bool,
    as_json: bool,
) -> None:
    """Open the web console of a machine in the browser, logged in through your SSH key.

    \b
    ./strake console                          the machine from ./strake boot
    ./strake console --host core@192.0.2.10   any machine that ssh can reach

    The browser's traffic goes through the SSH connection, so the command runs until you press
    Ctrl-C. Each link logs in once. Press Enter for another one. After the machine has rebooted, the
    command connects again and opens a new link.
    """
    if host is not None and name is not None:
        raise click.UsageError("--host and --name exclude each other")
    machine = _local(name or DEFAULT_NAME) if host is None else _remote(host)

    def show(tunnel: Tunnel) -> None:
        url = tunnel.link(user)
        click.echo(json.dumps({"url": url}) if as_json else url)
        wants_browser = not (no_browser or as_json)
        if wants_browser and not _open_browser(url):
            click.echo("no browser was found: open the link yourself", err=True)

    with suppress(KeyboardInterrupt), ExitStack() as stack:
        tunnel = stack.enter_context(connected(machine, port or 0))
        try:
            show(tunnel)
        except NotEnabledError:
            if host is not None and not enable:
                raise
            _enable(tunnel, brand=None if host else brand)
            show(tunnel)
        click.echo("connected; press Enter for a new link, or Ctrl-C to disconnect", err=True)
        while True:
            _serve(tunnel, show)
            click.echo(f"the connection to {machine.name} ended; connecting again", err=True)
            tunnel = _reconnect(stack, tunnel, show, local=host is None)


def _remote(host: str) -> SshTarget:
    return SshTarget(host, ("ssh",), ssh_destination(host))


def _local(name: str) -> SshTarget:
    state = find_machine(name)
    programs = vm_programs()
    wait_for_ssh(state)
    return SshTarget(name, programs.argv("ssh"), state.login.arguments(), programs.env)


def _enable(tunnel: Tunnel, brand: str | None) -> None:
    """Load the web console's system extension, which is called cockpit, on the machine.

    If `brand` is None, the machine downloads it from its release repository. A machine from
    `./strake boot` runs an unreleased image, so the extension of `brand` is built here and copied.
    """
    if brand is None:
        with spinner(f"enabling the extension cockpit on {tunnel.machine.name}"):
            tunnel.run("strakectl extension enable cockpit")
        return
    image = built_extension(brand) / "cockpit.raw"
    with spinner("loading the extension cockpit"):
        tunnel.run(_COPY, image.read_bytes())


def built_extension(brand: str = "strake") -> Path:
    """Build a brand's extension, and return the directory of its outputs."""
    # Strake's own extension is `_TARGET`. Another brand's is in the same directory as its image.
    directory, _, _ = image_target(brand).partition(":")
    target = _TARGET if brand == "strake" else f"{directory}:cockpit"
    output = run_build(target).artifacts[0]
    return output if output.is_dir() else output.parent


def _open_browser(url: str) -> bool:
    """Open a URL in a graphical browser. A text browser would take over the terminal."""
    has_browser = any(os.environ.get(name) for name in ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY"))
    return has_browser and webbrowser.open(url)


def _serve(tunnel: Tunnel, show: Callable[[Tunnel], None]) -> None:
    """Show a new link for each line on the terminal, until the connection ends."""
    inputs = [sys.stdin] if sys.stdin.isatty() else []
    while tunnel.is_open:
        readable, _, _ = select.select(inputs, [], [], 0.5)
        if not readable:
            continue
        if not sys.stdin.readline():  # After Ctrl-D, stay connected, but read no more.
            inputs = []
            continue
        try:
            show(tunnel)
        except TunnelError as error:
            click.echo(error.render(), err=True)


def _reconnect(
    stack: ExitStack, old: Tunnel, show: Callable[[Tunnel], None], *, local: bool
) -> Tunnel:
    """Replace the connection in `stack` with one that has the same port, and show a new link.

    The machine may be rebooting, so failures are retried for `_RECONNECT_S`. A refused SSH login is
    not retried. `local` means that the machine is one from `./strake boot`.
    """
    deadline = time.monotonic() + _RECONNECT_S
    while True:
        stack.close()
        time.sleep(_RETRY_S)
        if local:
            running(vm_dir(), old.machine.name)  # Raises if it was powered off: no use waiting.
        try:
            machine = _local(old.machine.name) if local else old.machine
            tunnel = stack.enter_context(connected(machine, old.port))
            show(tunnel)
        except StrakeError as error:
            if time.monotonic() > deadline or "Permission denied" in error.message:
                raise
        else:
            return tunnel

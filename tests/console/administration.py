"""Administer a machine in the web console, with Chromium and through an SSH tunnel.

Both variants log in and use Cockpit's own pages. In namespaces, the scenario goes on to etcd and
fleet. A virtual machine downloads the extension, limits a container, mounts a disk, updates and
rolls back.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from services.console.tunnel import SshTarget, Tunnel, connected
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from tests.console import (
    cluster_page,
    containers_page,
    namespaces,
    standard_pages,
    storage_page,
    updates_page,
)
from tests.console.session import Console
from tests.harness.browser import chromium
from tests.harness.scenario import expect, machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.shell import expect_no_denials
from tools.vm import ssh

_DISK_SERIAL = "console"
_DISK_BYTES = 512 << 20
_SYSTEM_DISK_MIB = 4096
_AUTHORIZE = "install -d -o core -m 700 ~core/.ssh && cat >>~core/.ssh/authorized_keys"
_NO_UPDATE_CHECKS = "systemctl stop update-engine.timer && systemctl mask update-engine.timer"
"""The timer would otherwise install the next release before the page does."""
_NO_PRELOAD = """mkdir -p /etc/cockpit
echo '{"preload": []}' >/etc/cockpit/systemd.override.json"""
"""Cockpit's hidden Services page reads every unit at each login and each reload of systemd.

That leaves an emulated machine no time for other work. The variant in namespaces keeps the default.
"""


class _Administrator:
    """A browser with a tunnel to a machine. A failed step is recorded, and the next one runs."""

    def __init__(
        self, stack: ExitStack, context: Context, machine: SshTarget, pictures: Path
    ) -> None:
        self._connection = stack.enter_context(ExitStack())
        self._context = context
        self._machine = machine
        self._pictures = pictures
        self.tunnel: Tunnel = self._connection.enter_context(connected(machine))
        self.console = Console(
            stack.enter_context(chromium()),
            lambda command: self.tunnel.run(command),
            lambda user: self.tunnel.link(user),
        )

    def reconnect(self) -> None:
        """Replace the tunnel, and keep its local port. That ends the browser's connections."""
        self._connection.close()
        self.tunnel = self._connection.enter_context(connected(self._machine, self.tunnel.port))

    def step(self, name: str, action: Callable[[Console], object]) -> None:
        """Run a step. If it fails, save a screenshot."""
        with self._context.step(name):
            try:
                action(self.console)
            except StrakeError:
                number = len(self._context.failures) + 1
                self.console.screenshot(self._pictures / f"failure-{number}.png")
                raise

    def use_standard_pages(self) -> None:
        """Try the ways to log in, and then Cockpit's own pages."""
        self.step("refuse used, expired and foreign tokens", standard_pages.refuse_bad_tokens)
        self.step("log in with a password, without sudo", standard_pages.log_in_with_password)
        standard_pages.start_service(self.console)
        self._context.log("log in with a token")
        self.console.log_in()
        self.step("restart a service and find its log line", standard_pages.restart_service)
        self.step("run a command in the terminal", standard_pages.use_terminal)
        self.step("create an account", standard_pages.create_account)
        self.step("find a container on the Podman page", standard_pages.see_podman)
        self.step("find problems on the Health card", standard_pages.see_problems)

    def finish(self) -> None:
        """Take the screenshots, and check that no process stays behind."""
        self.step(f"save screenshots of every page in {self._pictures}", self._photograph)
        self.step("disconnect, and wait for all processes to exit", self._wait_until_idle)

    def _photograph(self, console: Console) -> None:
        problems = list(standard_pages.photograph(console, self._pictures))
        expect(not problems, "; ".join(problems))

    def _wait_until_idle(self, console: Console) -> None:
        # Chromium keeps spare connections open after it has left a page.
        console.browser.call("Page.navigate", url="about:blank")
        self.reconnect()
        self._context.log(
            f"no process is left after {standard_pages.wait_until_idle(console):.0f} s"
        )


@contextmanager
def _administrator(context: Context, login: ssh.Login, pictures: Path) -> Iterator[_Administrator]:
    pictures.mkdir(parents=True, exist_ok=True)
    programs = context.programs
    machine = SshTarget("trial", programs.argv("ssh"), login.arguments(), programs.env)
    with ExitStack() as stack:
        yield _Administrator(stack, context, machine, pictures)
    if not context.failures:
        context.log("all steps passed")


def run_in_namespaces(context: Context, pictures: Path) -> None:
    """Run the scenario on a system in namespaces, and save screenshots in `pictures`."""
    archive = context.subject.file("os/image:cockpit-sysext", "cockpit.tar")
    key = ssh.make_key(context.work, context.programs)
    with ExitStack() as stack:
        system = stack.enter_context(context.lab(context.namespaces())).start("console")
        namespaces.install(system, archive)
        system.run(_AUTHORIZE, stdin=f"{ssh.public_key(key)}\n".encode())
        port = stack.enter_context(namespaces.forwarded(system, 22))
        admin = stack.enter_context(_administrator(context, ssh.Login(port, key), pictures))
        admin.use_standard_pages()
        admin.step("stop and start a fleet unit, and cordon the machine", cluster_page.use_fleet)
        admin.step("edit a key in etcd, and watch another one", cluster_page.use_etcd)
        admin.finish()


def run_in_machine(context: Context, pictures: Path) -> None:
    """Run the scenario on a virtual machine, and save screenshots in `pictures`."""
    log = context.log
    release = context.release(["cockpit"])
    # A release of another day needs its own build of the extension.
    target = replace(release.version, build=release.version.build + 1)
    context.publish([release, release.derive(context.work, target)], deltas=False)
    setup = context.update_setup(disk_size=_SYSTEM_DISK_MIB).with_disk(_DISK_SERIAL, _DISK_BYTES)
    with setup.machine("console", fresh=True) as machine:
        first = machines.wait_booted(machine)
        log(f"{first} is running")
        with _administrator(context, machine.login(), pictures) as admin:
            console = admin.console

            def reboot_into(version: Version) -> None:
                admin.step(
                    "check that SELinux denied nothing", lambda _: expect_no_denials(machine)
                )
                log(f"reboot into {version}")
                mark = machine.console.mark()
                updates_page.reboot(console)
                machines.expect_version(machines.wait_booted(machine, mark), version)
                admin.reconnect()
                console.log_in()
                admin.step("check that the disk is mounted", storage_page.check_mounted)

            log(f"SELinux: {console.run('cat /sys/fs/selinux/enforce || echo absent')}")
            console.run(_NO_UPDATE_CHECKS)
            log(console.run("strakectl extension enable cockpit 2>&1"))
            console.run(_NO_PRELOAD)
            admin.use_standard_pages()
            admin.step("lower a container's memory limit", containers_page.lower_memory_limit)
            admin.step("encrypt and mount a new disk", _mount_disk)
            log(f"install {target}")
            updates_page.install_update(console, str(target))
            reboot_into(target)
            log("roll back")
            updates_page.roll_back(console)
            reboot_into(first)
            admin.finish()
            admin.step("check that SELinux denied nothing", lambda _: expect_no_denials(machine))
            admin.step("disable the extension", _disable)


def _mount_disk(console: Console) -> None:
    storage_page.mount_new_disk(console, f"/dev/disk/by-id/virtio-{_DISK_SERIAL}", encrypt="key")


def _disable(console: Console) -> None:
    console.log_in()
    console.run("strakectl extension disable cockpit")
    listening = console.run("ss -Htln sport = 9090").strip()
    expect(not listening, f"the port is still open: {listening}")
    standard_pages.wait_until_idle(console)

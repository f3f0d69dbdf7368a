"""Tests `./strake push` against one machine, which must keep a database row throughout.

`push` brings a vendor's unreleased changes to a running machine. It sends only the changed files if
it can, and otherwise builds and installs a whole image. `--reset` returns to the released image.

A product, which is a vendor's brand in a git repository of its own, is created, cut, booted and
pushed to with the commands of the manual. The machine can reach only the product's release
repository. Some pushes address it by `--host`, like real hardware.
"""

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from release.source_tree.git import WorkTree
from services.lib import proc
from tests.harness.scenario import expect, expect_equal, expect_in, wait_until
from tests.harness.scenario.context import Context
from tests.release.builds.vendor_environment import vendor_environment
from tools.brand import load_brand
from tools.vm import relay, state
from tools.vm.launch import vm_dir
from tools.vm.spec import HostServer
from tools.workspace import repo_root

NAME = "acme"
_MACHINE = f"try-push-{os.getpid()}"
_BY_NAME = ("--name", _MACHINE)
_BY_HOST = ("--host", "core@127.0.0.1")
_TIMEOUT_S = 1800.0
_UNIT = "overlay/usr/lib/systemd/system/acme.service"
_PREINIT = "overlay/usr/lib/strake/preinit"
_DATABASE = "/var/lib/acme.db"
_SQL = """import sqlite3, sys
print(*sqlite3.connect(sys.argv[1], autocommit=True).execute(sys.argv[2]))"""
_FILES = {
    "overlay/etc/acme.conf": "released\n",
    "overlay/usr/lib/systemd/system-preset/05-acme.preset": "enable acme.service\n",
    "overlay/usr/share/acme/obsolete": "released\n",
    "extensions/tools/overlay/usr/share/tools/edition": "released\n",
}


def _unit(word: str) -> str:
    """Return a unit that writes `word` to /run/acme, which shows which version of it has run."""
    return f"""\
[Service]
ExecStartPre=/bin/sh -c 'echo {word} >/run/acme'
ExecStart=/usr/bin/sleep infinity

[Install]
WantedBy=multi-user.target
"""


class Vendor:
    """A product, and the commands that its vendor types."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.directory = context.work / NAME
        self._env = vendor_environment()
        self._env["PATH"] = f"{context.work / 'bin'}:{self._env['PATH']}"

    def strake(self, *words: str, status: int = 0) -> str:
        """Run a command that must have this exit status, and return all of its output."""
        self.context.log(f"strake {' '.join(words)}")
        place = self.directory if self.directory.exists() else repo_root()
        argv = [str(place / "strake"), *words]
        done = proc.run(argv, base=self._env, cwd=place, on_line=self.context.log, check=False)
        expect_equal(done.returncode, status, f"the exit status of strake {words[0]}")
        return done.text + done.stderr.decode(errors="replace")

    @contextmanager
    def in_background(self, *words: str) -> Iterator[tuple[subprocess.Popen[bytes], Path]]:
        """Run a command during the block. Yield its process, and the file with its output."""
        self.context.log(f"strake {' '.join(words)} &")
        log = self.context.work / f"{words[0]}.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                ["env", "--default-signal", self.directory / "strake", *words],
                cwd=self.directory,
                env=self._env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                process_group=0,
            )
        try:
            yield process, log
        except Exception:
            self.context.log(log.read_text(errors="replace")[-4000:])
            raise
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGINT)
            process.wait(_TIMEOUT_S)

    def write(self, name: str, text: str) -> None:
        """Save a file of the product."""
        (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
        (self.directory / name).write_text(text)

    def change_settings(self, old: str, new: str) -> None:
        """Edit brand.toml."""
        text = (self.directory / "brand.toml").read_text()
        expect_in(old, text)
        self.write("brand.toml", text.replace(old, new, 1))

    def sh(self, command: str) -> str:
        """Run a command on the machine as root, and return the words of its output."""
        programs = self.context.programs
        login = state.running(vm_dir(), _MACHINE).login
        arguments = login.arguments((shlex.join(["sudo", "sh", "-ec", command]),))
        done = proc.run(programs.argv("ssh", *arguments), env=programs.env, timeout=_TIMEOUT_S)
        return " ".join(done.text.split())

    def sql(self, statement: str) -> str:
        """Run a statement on the machine's database."""
        return self.sh(shlex.join(["python3", "-c", _SQL, _DATABASE, statement]))

    def expect_state(self, modified: str | None, command: str, output: str) -> None:
        """Check the row, what the machine says about itself, and a command's output.

        `modified` is what has been pushed to it: "files", "image" or None.
        """
        expect_equal(self.sql("SELECT * FROM orders"), "(42,)", "the row")
        expect_equal(self.sh(command), output, command)
        status = json.loads(self.sh("strakectl status --json"))
        kinds = {problem["kind"] for problem in status["problems"]}
        found = (status["modified"], "modified" in kinds, not status["automatic_updates"])
        expect_equal(found, (modified, bool(modified), bool(modified)), "the machine's status")
        self.context.log(f"the row is there; modified: {modified}; `{command}` prints: {output}")


def run(context: Context) -> None:
    """Run the scenario."""
    vendor = Vendor(context)
    _release(vendor)
    root = load_brand(vendor.directory).root.read_bytes()
    port = context.serve(vendor.directory / "dist/repository", root).server_port
    try:
        with _booted(vendor, port):
            _set_up(vendor, port)
            _push_files(vendor)
            _watch(vendor)
            _push_images(vendor)
            vendor.strake("push", *_BY_HOST, "--reset")
            files = "cat /run/acme /etc/acme.conf /usr/share/tools/edition; ! command -v sqlite3"
            vendor.expect_state(None, files, "released released released")
        # `boot` builds the work tree, so this image has the changes. `--keep` must keep the row.
        with _booted(vendor, port, "--keep"):
            vendor.expect_state(None, "cat /run/acme; command -v sqlite3", "saved /usr/bin/sqlite3")
    finally:
        shutil.rmtree(vm_dir() / _MACHINE, ignore_errors=True)


def _release(vendor: Vendor) -> None:
    vendor.strake("product", "new", str(vendor.directory), "--format", "gz")
    for name, text in {**_FILES, _UNIT: _unit("released")}.items():
        vendor.write(name, text)
    vendor.change_settings("extensions = []", 'extensions = ["tools"]')
    vendor.change_settings("# [remove]", '[remove]\nparts = ["cockpit", "docker", "kubernetes"]')
    vendor.strake("lock")
    tree = WorkTree(vendor.directory)
    tree.commit("Add our service", *map(Path, tree.files()))
    vendor.strake("cut", "alpha")


@contextmanager
def _booted(vendor: Vendor, port: int, *options: str) -> Iterator[None]:
    forward = shlex.join((sys.executable, "-I", "-S", relay.__file__, str(port))).replace(",", ",,")
    network = f"user,id=net0,restrict=on,guestfwd=tcp:{HostServer.ADDRESS}:80-cmd:{forward}"
    words = ("boot", *_BY_NAME, "--accel", vendor.context.accel, "--netdev", network, *options)
    with vendor.in_background(*words) as (process, log):
        wait_until(
            lambda: process.poll() is not None or b"login:" in log.read_bytes(),
            "the machine has booted",
            _TIMEOUT_S,
        )
        vendor.strake("ssh", *_BY_NAME, "systemctl is-system-running --wait")
        yield
        with suppress(proc.ProgramFailed):
            vendor.sh("systemctl poweroff")
        process.wait(_TIMEOUT_S)


def _set_up(vendor: Vendor, port: int) -> None:
    """Give the machine its data, its repository and an extension.

    Also put an `ssh` wrapper first in the vendor's PATH. It adds the virtual machine's port and
    key, so that `--host core@127.0.0.1` reaches the machine.
    """
    vendor.sql("CREATE TABLE orders AS SELECT 42")
    vendor.sh(f"printf 'SERVER={HostServer(port).url}\\n' >/etc/coreos/update.conf")
    vendor.sh("strakectl extension enable tools")
    vendor.expect_state(None, "getenforce; cat /run/acme", "Enforcing released")
    programs = vendor.context.programs
    login = state.running(vm_dir(), _MACHINE).login
    ssh = vendor.context.work / "bin/ssh"
    ssh.parent.mkdir()
    ssh.write_text(
        f'#!/bin/sh\nexec {shlex.join(programs.argv("ssh", *login.arguments()[:-1]))} "$@"\n'
    )
    ssh.chmod(0o755)


def _push_files(vendor: Vendor) -> None:
    vendor.write(_UNIT, _unit("pushed"))
    vendor.write("overlay/etc/acme.conf", "pushed\n")
    (vendor.directory / "overlay/usr/share/acme/obsolete").unlink()
    expect_in("add --enable", vendor.strake("push", *_BY_HOST, status=1))
    said = vendor.strake("push", *_BY_HOST, "--enable")
    expect("restarted acme.service" in said and "building" not in said, "only files were pushed")
    vendor.expect_state(
        "files",
        "cat /run/acme /etc/acme.conf /usr/share/tools/edition; test ! -e /usr/share/acme/obsolete;"
        f" stat -c %C {_UNIT.removeprefix('overlay')}",
        "pushed pushed released system_u:object_r:usr_t:s0",
    )


def _watch(vendor: Vendor) -> None:
    with vendor.in_background("push", *_BY_NAME, "--watch") as (_, log):

        def wait_for_push(count: int) -> None:
            what = f"push {count} has ended"
            wait_until(
                lambda: log.read_text().count("waiting for changes") >= count, what, _TIMEOUT_S
            )

        wait_for_push(1)
        for count, word in enumerate(("released", "saved"), 2):
            saved = time.monotonic()
            vendor.write(_UNIT, _unit(word))
            wait_for_push(count)
            vendor.context.log(f"{time.monotonic() - saved:.1f} s from the save to the restart")
            expect_equal(vendor.sh("cat /run/acme"), word, "the unit's word")


def _push_images(vendor: Vendor) -> None:
    vendor.change_settings("packages = []", 'packages = ["sqlite3"]')
    vendor.write("extensions/tools/overlay/usr/share/tools/edition", "pushed\n")
    vendor.strake("lock")
    vendor.strake("push", *_BY_NAME)
    check = f"sqlite3 {_DATABASE} 'SELECT * FROM orders'; cat /run/acme /usr/share/tools/edition"
    vendor.expect_state("image", check, "42 saved pushed")

    # preinit is the machine's first process, so this image cannot boot. The machine must fall back
    # to the image above, with that image's extension.
    vendor.write(_PREINIT, "#!/bin/sh\nexit 1\n")
    (vendor.directory / _PREINIT).chmod(0o755)
    vendor.write("extensions/tools/overlay/usr/share/tools/edition", "broken\n")
    expect_in("has fallen back", vendor.strake("push", *_BY_HOST, status=1))
    vendor.expect_state("image", check, "42 saved pushed")
    (vendor.directory / _PREINIT).unlink()

"""Follow a tutorial in a new clone, with real builds and a real machine.

Each code block of the page has a mark that says where it is typed:
- `first` is the main terminal, `second` runs `./strake serve`, and `third` boots the machine.
- `vm` is the machine's shell, in the third terminal.
- `remote` needs a host that the test lacks, and is skipped.
- `output` is not typed. It shows what the block before it prints.
"""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from services.lib.runtime import locks
from tests.plugins.source_tree import copy_source_tree
from tests.release.builds.vendor_brands import remove_vendor_brands
from tests.repository.docs.manual import DOCS, PAGES, ROOT
from tests.repository.docs.terminal import Terminal
from tools.vm import relay
from tools.workspace import cache_dir

_COMMAND = re.compile(r"^[^\n]*<<'END'\n.*?^END$|^[^\n]+$", re.MULTILINE | re.DOTALL)
"""One command of a block: a line with its here-document up to `END`, or else a single line."""
_SETTINGS = (".pip", ".config/pip", ".config/strake")
"""The user's mirror settings, which the reader's home directory gets too."""
_RELAY = shlex.join((sys.executable, "-I", "-S", relay.__file__, "8080")).replace(",", ",,")
_NETWORK = f"user,id=net0,restrict=on,host=10.0.2.1,guestfwd=tcp:10.0.2.2:8080-cmd:{_RELAY}"
"""A network in which the machine reaches only `./strake serve`, at its usual address.

A reader's machine also reaches the Internet, where it contacts time servers and its brand's server.
The usual address is 10.0.2.2, which is also the default address of QEMU's gateway. `guestfwd`
cannot use the gateway's address, so `host=` moves the gateway to 10.0.2.1.
"""


@contextmanager
def clone(work: Path) -> Iterator[Path]:
    """Yield a clone of the committed tree, or of the copy that Pants provides."""
    tree = work / "clone"

    def git(*arguments: str) -> None:
        subprocess.run(["git", *arguments], cwd=tree, env=_environment(work), check=True)

    if (ROOT / "source-tree").is_dir():
        copy_source_tree(ROOT / "source-tree", tree)
        shutil.copytree(DOCS, tree / "docs", dirs_exist_ok=True)
        shutil.copy(ROOT / "README.md", tree)
        git("init", "--quiet", "--initial-branch=main")
    else:
        tree.mkdir()
        git("clone", "--quiet", "--no-tags", str(ROOT), ".")
    git("config", "user.name", "Acme releases")
    git("config", "user.email", "releases@acme.example.org")
    remove_vendor_brands(tree)
    git("add", "--all")
    git("commit", "--quiet", "--allow-empty", "--message", "Import the source")
    try:
        yield tree
    finally:
        for file in tree.glob(".pids/*/pantsd/pid"):
            with suppress(ProcessLookupError):
                os.kill(int(file.read_text()), signal.SIGTERM)
        shutil.rmtree(tree, ignore_errors=True)


def _environment(work: Path) -> dict[str, str]:
    """Return the environment of a reader whose home is `work`, with this host's build cache."""
    settings = (f"STRAKE_{name}" for name in ("SUBJECT", "BRAND", "REPOSITORY", "KEYS", "CALLER"))
    ours = ("PEX", "PYTHON", "PYTEST", "XDG_CONFIG", *settings)
    return {key: value for key, value in os.environ.items() if not key.startswith(ours)} | {
        "HOME": str(work),
        "XDG_CACHE_HOME": str(cache_dir().parent),
        "PATH": f"{work}/bin:/usr/local/bin:/usr/bin:/bin",
    }


def _prepare_home(work: Path) -> None:
    for name in _SETTINGS:
        if (Path.home() / name).exists():
            (work / name).parent.mkdir(exist_ok=True)
            (work / name).symlink_to(Path.home() / name)
    # These programs are the only mocks. A tutorial runs a script that installs a systemd timer,
    # which must not happen on the test's host. For root, the script would write to /etc, so `id`
    # reports an ordinary user.
    (work / "bin").mkdir()
    record = 'echo "$0 $*" >>"$HOME/calls"'
    for name, script in {"systemctl": record, "loginctl": record, "id": "echo 1000"}.items():
        (work / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (work / "bin" / name).chmod(0o755)


def follow(path: str, tree: Path) -> list[tuple[str, str]]:
    """Type the commands of a page, each of which must succeed. Return them with their output.

    The output of `./strake serve` is the front page that it serves. A block marked `output` must
    be a part of what the block before it printed.
    """
    work = tree.parent
    done: list[tuple[str, str]] = []
    _prepare_home(work)
    # The tutorials use port 8080 and the default machine, so they take turns.
    with locks.held(cache_dir() / "tutorial.lock", create=0o600), ExitStack() as stack:
        terminals = {}
        for name in ("first", "second", "third"):
            terminals[name] = Terminal(tree, _environment(work), work / f"{name}.log")
            stack.callback(terminals[name].close)
        printed = ""
        for block in PAGES[path].blocks():
            assert len(block.marks) == 1, f"{path}:{block.line} does not say where it is typed"
            (place,) = block.marks
            if place == "output":
                missing = missing_lines(block.text, printed)
                assert not missing, f"{path}:{block.line} shows {missing}, but got:\n{printed}"
                continue
            printed = ""
            if place == "remote":
                continue
            for command in _COMMAND.findall(block.text):
                print(f"{place}: {command}", flush=True)
                done.append((command, _run(place, command, terminals)))
                printed += done[-1][1]
    return done


def missing_lines(shown: str, printed: str) -> list[str]:
    """Return the lines of a page that were not printed. Numbers may differ, and `…` is any text."""

    def pattern(line: str) -> str:
        parts = (re.escape(part) for part in " ".join(line.split()).split("…"))
        return re.sub(r"\d+", r"\\d+", ".*".join(parts))

    text = " ".join(printed.split())
    return [line for line in shown.splitlines() if not re.search(pattern(line), text)]


def _run(place: str, command: str, terminals: dict[str, Terminal]) -> str:
    if place == "vm":
        return terminals["third"].run_on_machine(command)
    terminal = terminals[place]
    if place == "third":
        command = shlex.join([*shlex.split(command, comments=True), "--netdev", _NETWORK])
    terminal.type(f"{command}\n")
    if place == "second":
        url = terminal.expect(r"http://127\.0\.0\.1:8080")[0]
        with build_opener(ProxyHandler({})).open(url, timeout=600) as response:
            return str(response.read().decode())
    if place == "third":
        terminal.wait_for_login()
        return ""
    return terminal.finish()

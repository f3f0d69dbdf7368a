"""The reference of the commands, which is what `--help` prints for each of them."""

import importlib
import multiprocessing
import os
import re
import runpy
import sys
import tempfile
import warnings
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from pathlib import Path

import click

from cli.command_table import COMMANDS
from cli.reference.introductions import terms
from cli.reference.markdown import GenerateError, page, table
from services.lib.proc import run
from services.programs import PROGRAMS, Program

LAUNCHERS = Path("os/rootfs/overlay/usr/bin")
ETCD_FLAGS = Path("services/etcd/server/flags.md")

Words = tuple[str, ...]
Help = Callable[[Words], str]
"""Returns the help of a subcommand, given its words, such as ("member", "add").

No words mean the program itself. The result is "" if the subcommand has no help of its own.
"""

_UNLISTED = {"etcd": (("grpc-proxy", "start"), ("gateway", "start"))}
"""Subcommands that `subcommands` does not find in their program's help, by program."""
_ON_MACHINES = {
    "coreos-cloudinit": "applies user data, such as a cloud-config",
    "flanneld": "connects the containers of a cluster's machines in one network",
    "fleetd": "is the daemon of fleet, which runs systemd units across a cluster",
    "rpm-ostree": "manages updates with Fedora CoreOS's commands, where a deployment is a release",
    "update_engine_client": "manages updates with the flags of CoreOS's program of that name",
}
"""The launchers of the image's other Python programs, and what each one does."""
_WIDTH = 100
_TIMEOUT_S = 300
_MAX_DEPTH = 3
_SECTION = re.compile(r"^(\S[^\n]*):\n((?:[ \t]+\S.*\n?)+)", re.MULTILINE)
"""A section of a help text: its title, and the indented lines below it."""
_ENTRY = re.compile(
    r"^([ \t]+)([a-z][a-z0-9-]*(?: [a-z][a-z0-9-]*)*)(?: {2,}|\t|$)(?!\s*Not supported)",
    re.MULTILINE,
)
"""A supported subcommand in such a section: its indent, and its name."""
_UNTITLED_LIST = re.compile(r"(?<=\.)\n\n(?=  [a-z]+ {2,}[A-Z])")
"""The start of a list of commands without a title, as rkt prints it."""
_LAUNCH = re.compile(r"exec /usr/lib/strake/[a-z-]+ (?=services\.)")
"""The part of strakectl's script that starts a Python module.

`_strakectl_help` replaces it with `exec echo`. The script then prints the module's name and its
arguments, and starts nothing.
"""
_DISPATCH = re.compile(r"^([a-z][a-z| -]*)\)$", re.MULTILINE)
"""A label of the `case` in strakectl's script, such as `update | rollback)`."""


def pages(root: Path, strake: click.Command) -> Iterator[tuple[str, str]]:
    """Yield the name and the page of each program. `strake` is the root of `./strake`."""
    yield from _strake_pages(strake)
    about = "`strakectl` manages the machine that it runs on. To change something, use `sudo`."
    yield "strakectl", _page("strakectl", _with_terms(about, "strakectl"), _strakectl_help(root))
    for name, program in PROGRAMS.items():
        about = f"{program.summary} In a clone, run it as `./strake run {name}`."
        help_of = partial(program_help, name, program, {})
        unlisted = (_walk(help_of, words) for words in _UNLISTED.get(name, ()))
        text = _page(name, _with_terms(about, name), chain(_walk(help_of), *unlisted))
        yield name, text + (_etcd_flags(root) if name == "etcd" else "")
    v2_help = partial(program_help, "etcdctl", PROGRAMS["etcdctl"], {"ETCDCTL_API": "2"})
    about = "These are the commands of the v2 API, which `ETCDCTL_API=2` selects."
    yield "etcdctl-v2", _page("etcdctl", about, _walk(v2_help), "etcdctl for v2")
    for name, purpose in _ON_MACHINES.items():
        about = f"`{name}` {purpose}. It is installed on Strake machines."
        yield name, _page(name, about, iter([((), _launcher_help(root, name))]))


def _with_terms(about: str, name: str) -> str:
    return f"{about}\n\n{terms(name)}"


def _strake_pages(strake: click.Command) -> Iterator[tuple[str, str]]:
    """Yield a page with the help of `./strake`, and one for each of its sections."""
    main_help, *helps = _click_help(strake, "./strake")
    page_by_section = {
        entry.section: f"strake-{entry.section.lower().replace(' ', '-')}"
        for entry in COMMANDS.values()
    }
    links = ", ".join(f"[{section}]({name}.md)" for section, name in page_by_section.items())
    about = (
        "The command is `./strake` in a clone, and `strake` if you have installed the Python"
        f" package. Each group of commands has a page: {links}."
    )
    yield "strake", _page("./strake", _with_terms(about, "strake"), iter([main_help]))
    for section, name in page_by_section.items():
        own = ((words, text) for words, text in helps if COMMANDS[words[0]].section == section)
        yield name, _page("./strake", terms(name), own, f"./strake, {section.lower()}")


def _etcd_flags(root: Path) -> str:
    """Return a section with a member's flags that upstream etcd lacks, or treats differently."""
    flags = (root / ETCD_FLAGS).read_text()
    added = re.findall(r"(?m)^\| (`--[^`]+`) \|.* (Upstream etcd does not have .*) \|$", flags)
    # A row with a remark looks like this: | `--max-wals` | `5` | … *Accepted but ignored.* |
    remarked = re.findall(r"(?m)^\| (`--[^`]+`) \|.* \*([^*]+)\* \|$", flags)
    return f"\n## Differences from upstream\n\n{table(('Flag', 'Here'), [*added, *remarked])}\n"


def _page(name: str, about: str, helps: Iterator[tuple[Words, str]], title: str = "") -> str:
    """Return a page with one section for each help text. The first text is the program's own."""
    parts = []
    main_help = ""
    for words, text in helps:
        if words:
            parts.append(f"## {' '.join((name, *words))}")
        shown = _without_shared_options(text, main_help)
        lines = (line.expandtabs(2).rstrip() for line in shown.strip("\n").splitlines())
        parts.append("```text\n" + "\n".join(lines).rstrip() + "\n```")
        main_help = main_help or text
    return page(f"{title or name}: commands and flags", about, *parts)


def _without_shared_options(text: str, main_help: str) -> str:
    """Remove a section such as "GLOBAL OPTIONS" from a subcommand's help.

    It is removed only if `main_help`, the help of the program itself, has all its flags.
    """

    def kept(section: re.Match[str]) -> str:
        title, body = section.groups()
        flags = re.findall(r"--[a-z-]+", body)
        is_shared = "global" in title.lower() and all(flag in main_help for flag in flags)
        return "" if is_shared else section[0]

    return _SECTION.sub(kept, text)


def subcommands(text: str) -> list[Words]:
    """Return the subcommands that a help text lists, in the styles of Go, click and argparse."""
    found = []
    for title, body in _SECTION.findall(_UNTITLED_LIST.sub("\n\ncommands:\n", text)):
        entries = _ENTRY.findall(body)
        if title.lower().endswith("commands") and entries:
            # Lines with a deeper indent continue a description, and name no command.
            indent = min((indent for indent, _ in entries), key=len)
        elif title == "positional arguments":
            indent = "    "  # argparse indents subcommands by four spaces, and arguments by two.
        else:
            continue
        found += [tuple(name.split()) for entry_indent, name in entries if entry_indent == indent]
    return [words for words in found if words != ("help",)]


def _walk(help_of: Help, words: Words = (), parent: str = "") -> Iterator[tuple[Words, str]]:
    """Yield the words and the help of a command, and then those of its subcommands.

    `parent` is the help of the command one level up. A subcommand that only prints that text again
    is left out.
    """
    text = help_of(words)
    if text and text != parent:
        yield words, text
        if len(words) >= _MAX_DEPTH:
            return
        for listed in subcommands(text):
            # The help of `member` may list a subcommand as "member add", or only as "add".
            is_full_name = listed[:-1] == words
            yield from _walk(help_of, listed if is_full_name else (*words, *listed), text)


def _click_help(
    command: click.Command, name: str, parent: click.Context | None = None
) -> Iterator[tuple[Words, str]]:
    # --help itself is left out: click caches its spelling from whichever call came first.
    context = click.Context(
        command, parent, name, terminal_width=_WIDTH, max_content_width=_WIDTH, help_option_names=[]
    )
    yield tuple(context.command_path.split()[1:]), command.get_help(context)
    if isinstance(command, click.Group):
        for child_name in command.list_commands(context):
            child = command.get_command(context, child_name)
            # The programs below `run` print their own help.
            if child is not None and child.add_help_option and not child.hidden:
                yield from _click_help(child, child_name, context)


def program_help(name: str, program: Program, env: dict[str, str], words: Words) -> str:
    """Return the help of a program's subcommand. Raises GenerateError if the program fails."""
    main = importlib.import_module(program.module).main
    return _output([name, *words, "--help"], lambda: main(sys.argv[1:]), **env)


def _module_help(argv: list[str], module: str) -> str:
    return _output(argv, lambda: runpy.run_module(module, run_name="__main__"))


def _launcher_help(root: Path, name: str) -> str:
    (module,) = re.findall(r" (services\.[\w.]+) ", (root / LAUNCHERS / name).read_text("utf-8"))
    return _module_help([name, "--help"], module)


def _strakectl_help(root: Path) -> Iterator[tuple[Words, str]]:
    """Yield the help of strakectl and of its commands.

    strakectl is a shell script. It prints the help of some commands itself, beginning with
    "usage:". For the others it starts a Python module at a path that exists only on a machine. So a
    changed copy of the script prints the module's name, and the module is then run from this source
    tree.
    """
    script = (root / LAUNCHERS / "strakectl").read_text("utf-8")
    yield (), run(["/bin/sh", "-c", script, "strakectl", "--help"]).stdout.decode()

    def help_of(words: Words) -> str:
        argv = ["/bin/sh", "-c", _LAUNCH.sub("exec echo ", script), "strakectl", *words, "--help"]
        printed = run(argv).stdout.decode()
        if printed.startswith("usage:"):
            return printed
        module, *arguments = printed.split()
        return _module_help(["strakectl", *arguments], module)

    names = {name for label in _DISPATCH.findall(script) for name in label.split(" | ")}
    for name in sorted(names):
        yield from _walk(help_of, (name,))


def _output(argv: list[str], main: Callable[[], object], **env: str) -> str:
    """Return what `main` prints in a child process that has none of the caller's settings.

    Raises:
        GenerateError: it failed.
    """

    def child(descriptor: int) -> None:
        os.environ.clear()
        os.environ.update(COLUMNS=str(_WIDTH), HOME="~", **env)
        os.dup2(descriptor, 1)
        os.dup2(descriptor, 2)
        sys.stdout = sys.stderr = os.fdopen(descriptor, "w", buffering=1, encoding="utf-8")
        sys.argv = argv
        warnings.simplefilter("ignore")  # runpy warns if the caller has imported the module.
        status = main()
        sys.exit(status if isinstance(status, int) else 0)

    with tempfile.TemporaryFile() as file:
        process = multiprocessing.get_context("fork").Process(target=child, args=(file.fileno(),))
        process.start()
        process.join(_TIMEOUT_S)
        process.kill()
        file.seek(0)
        text = file.read().decode()
    # Programs that imitate Go's flag package exit with status 2 after their help.
    is_go_help = process.exitcode == 2 and "error:" not in text and "usage" in text.lower()
    if not text or not (process.exitcode == 0 or is_go_help):
        raise GenerateError(f"{' '.join(argv)} failed: {text.strip()[-500:]}")
    return text

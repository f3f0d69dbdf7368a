"""Entry point of the `strake` command in the installed Python package.

`strake run` starts programs directly from the package. The other commands run from the source tree
that is bundled with the package. The tree is unpacked into the cache on first use, and shares the
rest of the cache with clones. Inside a product's directory, commands apply to that product.
"""

from __future__ import annotations

import importlib
import os
import sys
import sysconfig
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NoReturn

import click

from cli.command_table import COMMANDS, COMPLETE_ENV, command_name
from cli.exit_status import PROGRAM_NAME_ENV, run_and_report
from cli.groups import SuggestingGroup
from cli.paths import calling_product
from cli.program_group import ProgramGroup, is_ssh_askpass, passthrough_command, run_ssh_askpass
from services.lib.errors import StrakeError
from services.programs import Program

STANDALONE_COMMANDS = (
    "boot",
    "ssh",
    "try",
    "config",
    "cluster",
    "container",
    "product",
    "verify",
    "doctor",
    "worker",
    "completion",
    "man-pages",
)
"""Commands that also work outside a product, because they create no files that belong in one."""


class NoProductError(StrakeError):
    """A command that requires a product was run outside a product's directory."""


def _start(program: Program, arguments: list[str]) -> None:
    """Run a program for `strake run`, and exit with its status.

    `program.compiled` means that the program, such as etcd, has modules that mypyc can compile. If
    the package lacks the compiled modules, a server runs interpreted and prints a note about that.
    With STRAKE_COMPILED=yes, the command goes to the source tree instead, which compiles them.
    """
    compile_setting = os.environ.get("STRAKE_COMPILED")
    if program.compiled and compile_setting == "yes":
        _run_from_tree(sys.argv[1:])
    module = importlib.import_module(program.module)
    starts_server = program.compiled and not {"-h", "--help", "--version"} & set(arguments)
    # `NATIVE` is the directory of the compiled modules.
    interpreted = starts_server and not module.NATIVE.is_dir()
    if interpreted and not compile_setting and sysconfig.get_platform() == "linux-x86_64":
        click.echo(
            "note: running interpreted at half speed; set STRAKE_COMPILED=yes to compile", err=True
        )
    sys.exit(module.main(arguments))


def _print_version(ctx: click.Context, option: click.Parameter, requested: bool) -> None:
    if requested and not ctx.resilient_parsing:
        from importlib.metadata import version

        click.echo(f"strake {version('strake')}")
        ctx.exit()


@click.group(cls=SuggestingGroup, context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_version,
    help="Show the version.",
)
def strake() -> None:
    """Run Strake's services on this host, or the whole system in a virtual machine.

    \b
    strake run etcd --data-dir /tmp/one
    strake boot                 build the system, and log in to it
    strake product new acme     create a product; all commands are available inside it
    """


@strake.group(cls=ProgramGroup, start=_start)
def run() -> None:
    """Run etcd, the update server, their tools, fleetctl, gear, rkt or locksmithctl.

    \b
    strake run etcd --data-dir /tmp/one
    strake run etcdctl put greeting hello

    Arguments and the environment are passed to the program, and its exit status is returned. Put
    --help after the program's name to see its options.
    """


def _bundled_launcher() -> Path:
    """Unpack the bundled source tree if necessary, and return the path of its launcher script."""
    # Imported lazily: scripts call `strake run etcdctl` often, so it must start fast.
    import hashlib
    from importlib.resources import files

    from release.contents.wheel.tree import FILE, unpack
    from tools.buildsystem.cache import create_once
    from tools.workspace import cache_dir

    archive = (files("strake") / FILE).read_bytes()
    tree = cache_dir() / "tree" / hashlib.sha256(archive).hexdigest()[:16]
    create_once(tree, partial(unpack, archive))
    return tree / "strake"


def _run_from_tree(args: Sequence[str]) -> NoReturn:
    os.execve(
        _bundled_launcher(),
        ["strake", *args],
        {**os.environ, PROGRAM_NAME_ENV: "strake", **_origin_env()},
    )


def _origin_env() -> dict[str, str]:
    """Return variables with the git URL and commit that pip installed from (PEP 610), if any."""
    import json
    from importlib.metadata import distribution

    direct_url = json.loads(distribution("strake").read_text("direct_url.json") or "{}")
    if "vcs_info" not in direct_url:
        return {}
    return {
        "STRAKE_SOURCES": direct_url["url"],
        "STRAKE_COMMIT": direct_url["vcs_info"]["commit_id"],
    }


def _tree_command(name: str) -> click.Command:
    return passthrough_command(
        name, COMMANDS[name].summary, lambda args: _run_from_tree([name, *args])
    )


for _name in STANDALONE_COMMANDS:
    strake.add_command(_tree_command(_name))


def main() -> int:
    """Run the command line and return the exit status.

    `run` and `--version` are handled in this process. Any other command is passed to the source
    tree if it needs no product, if the caller is in a product, or if it only asks for help. So
    outside a product, `strake cut --help` works and `strake cut alpha` fails. The group `strake` in
    this module handles what is left, such as an unknown command, or plain `--help` outside a
    product.
    """

    def dispatch() -> int:
        # `name` is "" if the arguments have no known command.
        name = command_name()
        args = sys.argv[1:]
        if name != "run" and args != ["--version"]:
            asks_for_help = bool(name) and ("-h" in args or "--help" in args)
            if name in STANDALONE_COMMANDS or calling_product() or asks_for_help:
                _run_from_tree(args)
            is_completing = COMPLETE_ENV in os.environ  # The shell asks for tab completions.
            if name and not is_completing:
                raise NoProductError(
                    f"{name} requires a product, but there is no strake.toml here or above",
                    "change to a product's directory, or create one",
                    command="./strake product new acme",
                )
        strake.main(prog_name="strake", complete_var=COMPLETE_ENV, standalone_mode=False)
        return 0

    return run_ssh_askpass() if is_ssh_askpass() else run_and_report(dispatch, "strake")

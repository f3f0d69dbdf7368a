"""The command line and the life cycle that `etcd grpc-proxy` and `etcd gateway` share.

Unlike the member, both commands have a `start` subcommand and take flags in the GNU style: two
dashes, and lists that may be given in several parts.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from services.etcd.client.errors import OptionError
from services.etcd.client.options.table import Option, SupportLevel, help_lines
from services.etcd.daemon import logs
from services.etcd.daemon.process import run_server, stop_signal, unless_stopped
from services.etcd.urls import Address, address_of
from services.lib.cli.exits import report_errors
from services.lib.cli.flags import Dialect, FlagError, first_argument, parse
from services.lib.cli.values import words
from services.lib.systemd.notify import sd_notify

log = logging.getLogger(f"{logs.ROOT}.proxy")

_HELP = ("-h", "--help")
_DIALECT = Dialect(pflag=True, arguments=False)


@dataclass(frozen=True, slots=True)
class Flags:
    """The value of every option by field name, and the source of those that were set."""

    values: Mapping[str, Any]
    origins: Mapping[str, str]

    def __getitem__(self, field: str) -> Any:
        return self.values[field]


def strings(raw: str) -> tuple[str, ...]:
    """Parse a comma-separated list, keeping its order and removing duplicates."""
    return tuple(dict.fromkeys(words(raw)))


def host_port(raw: str) -> Address:
    """Parse `host:port`. An empty host means all interfaces."""
    try:
        return address_of(f"http://{raw}")
    except ValueError:
        raise ValueError("expected HOST:PORT") from None


def join_host_port(host: str, port: int) -> str:
    """Return `host:port`, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def fields(**values: object) -> dict[str, object]:
    """Return the `extra` argument that adds structured fields to a log line."""
    return {"fields": {name.replace("_", "-"): value for name, value in values.items()}}


@dataclass(frozen=True, slots=True)
class ProxyProgram:
    """A program that runs a proxy, such as `etcd gateway`."""

    name: str
    summary: str
    options: Sequence[Option]

    @report_errors()
    def main(self, argv: Sequence[str], serve: Callable[[Flags], Coroutine[Any, Any, None]]) -> int:
        """Run `serve` until a signal cancels it. Return the exit status: 1 after any error."""
        if not argv or argv[0] == "help" or any(arg in _HELP for arg in argv):
            print(self.help_text(), end="", flush=True)
            return 0
        flags = self.parse(argv, os.environ)
        logs.configure("debug" if flags.values.get("debug") else "info", "json", ["stderr"])
        self._log_settings(flags)
        run_server(_until_signal(serve(flags)))
        return 0

    def parse(self, argv: Sequence[str], environ: Mapping[str, str]) -> Flags:
        """Parse `start` and the flags, which take precedence over variables. Raises OptionError."""
        # Options that are read with `strings` are lists, and their flags may be repeated.
        declared = [
            option.flag._replace(repeated=option.read is strings) for option in self.options
        ]
        arguments = list(argv)
        # Flags may precede the subcommand. If there is none, the error names the first argument.
        subcommand_index = first_argument(argv, declared, _DIALECT) or 0
        subcommand = arguments.pop(subcommand_index)
        if subcommand != "start":
            raise OptionError(
                f'unknown command "{subcommand}" for "etcd {self.name}"',
                "the only command is start",
                command=f"etcd {self.name} start --help",
            )
        try:
            parsed = parse(arguments, declared, _DIALECT, environ)
        except FlagError as error:
            command = f"etcd {self.name} start --help"
            raise OptionError(error.message, "list the flags", command=command) from None
        values = {}
        origins = {}
        for option in self.options:
            raw = option.default
            given = parsed.values[option.name]
            if option.name in parsed.origins:
                raw = ",".join(given) if option.read is strings else given
                origins[option.field] = parsed.origins[option.name]
            values[option.field] = option.value(raw, origins.get(option.field, option.name))
        return Flags(values, origins)

    def _log_settings(self, flags: Flags) -> None:
        for option in self.options:
            origin = flags.origins.get(option.field)
            if origin == option.env:
                log.info("using environment variable", extra=fields(variable_name=origin))
            if origin and option.support is SupportLevel.IGNORED:
                log.warning("ignoring a setting that has no effect", extra=fields(setting=origin))

    def help_text(self) -> str:
        """Return the output of --help."""
        lines = [
            self.summary,
            "",
            "Usage:",
            f"  etcd {self.name} start [flags]",
            "",
            "Every flag can also be set by an environment variable (--endpoints: ETCD_ENDPOINTS).",
            *help_lines(self.options),
        ]
        return "\n".join(lines) + "\n"


async def _until_signal(program: Coroutine[Any, Any, None]) -> None:
    def announce(received: asyncio.Future[str]) -> None:
        log.info("received signal; shutting down", extra=fields(signal=received.result()))
        sd_notify("STOPPING=1")

    stopped = stop_signal()
    stopped.add_done_callback(announce)
    await unless_stopped(program, stopped)

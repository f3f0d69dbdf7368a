"""The context object that is passed to every command handler."""

from __future__ import annotations

import sys
from dataclasses import replace
from functools import cached_property

from services.etcd.client.client import Client
from services.etcd.client.config import ClientConfig
from services.etcd.client.errors import EtcdError
from services.etcd.client.methods import Method, Q, R
from services.etcd.ctl import output, settings
from services.etcd.ctl.error_text import to_ctl_error
from services.etcd.ctl.errors import ExitCode, bad_args
from services.etcd.ctl.invocation import Invocation
from services.etcd.ctl.output import Format, RenderContext


class CommandContext:
    """The parsed command line of a running command, with helpers for connecting and printing."""

    def __init__(self, invocation: Invocation) -> None:
        self.invocation = invocation

    @cached_property
    def format(self) -> Format:
        """The output format selected by `--write-out`. Raises CtlError if it is unknown."""
        return output.load(self.invocation.get_string("write-out"))

    @property
    def is_simple(self) -> bool:
        """Whether the output format is `simple`, the human-readable default."""
        return self.invocation.get_string("write-out") == "simple"

    def arguments(self, count: int, message: str) -> tuple[str, ...]:
        """Return the positional arguments. Raises CtlError unless there are exactly `count`."""
        if len(self.invocation.args) != count:
            raise bad_args(message)
        return self.invocation.args

    def config(self, endpoints: tuple[str, ...] = ()) -> ClientConfig:
        """Return the client configuration. Also validates the output format, before connecting."""
        config = settings.client_config(self.invocation, endpoints)
        assert self.format is not None  # Reading the property raises if the format is unknown.
        return config

    def client(self, config: ClientConfig | None = None) -> Client:
        """Return a client, to be used in an `async with` block."""
        return Client(config or self.config())

    def client_without_timeout(self) -> Client:
        """Return a client without a request timeout, for long-running commands."""
        return Client(replace(self.config(), timeout=None))

    async def call_and_show(
        self,
        method: Method[Q, R],
        request: Q,
        context: RenderContext | None = None,
        *,
        code: int = ExitCode.ERROR,
        template: str = "{}",
    ) -> None:
        """Send a request and print the response. See `to_ctl_error` for `code` and `template`."""
        async with self.client() as client:
            try:
                response = await client.call(method, request)
            except EtcdError as error:
                raise to_ctl_error(error, code, template) from error
            self.show(response, context)

    def show(self, response: object, context: RenderContext | None = None) -> None:
        """Print a response in the selected output format."""
        context = replace(context or RenderContext(), hex=self.invocation.get_bool("hex"))
        self.write(self.format.render(response, context))

    def println(self, line: str) -> None:
        """Print a line to stdout, regardless of the output format."""
        self.write(line.encode(errors="surrogateescape") + b"\n")

    def write(self, data: bytes) -> None:
        """Write bytes to stdout and flush."""
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()

    def warn(self, line: str) -> None:
        """Print a line to stderr."""
        sys.stdout.flush()
        print(line, file=sys.stderr, flush=True)

"""The `version` and `completion` commands. They need no cluster and do not import gRPC."""

from __future__ import annotations

from services.etcd.ctl import completions
from services.etcd.ctl.command_table import API_VERSION, VERSION
from services.etcd.ctl.invocation import Invocation


def version(invocation: Invocation) -> None:
    """Print the etcdctl and API versions."""
    print(f"etcdctl version: {VERSION}")
    print(f"API version: {API_VERSION}")


def completion(invocation: Invocation) -> None:
    """Print the completion script for the shell that the subcommand names."""
    script = completions.SCRIPTS[invocation.command.words[1]]
    print(script("etcdctl", completions.etcdctl_tree()), end="")

"""The table of commands."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType

VARIABLE = "_STRAKE_COMPLETE"
"""Set by the shell's function when it asks what may come next."""


@dataclass(frozen=True, slots=True)
class Entry:
    """Where a command lives, and under which heading `--help` says what of it."""

    module: str
    name: str
    section: str
    summary: str


COMMANDS: Mapping[str, Entry] = MappingProxyType(
    {
        name: Entry(f"cli.{module}", name, section, summary)
        for section, rows in {
            "System": (
                ("build", "build", "Build a target, by default the disk image."),
                ("boot", "boot", "Build the image and boot it in a virtual machine."),
                ("ssh", "boot", "Log in to the running machine as core."),
                ("try", "trial", "Try a whole situation, such as an update."),
                ("config", "config", "Check what a machine shall be configured by."),
                ("brand", "brand", "Make the system your own."),
                ("new", "product", "Begin a product in a repository of its own."),
                ("base", "product", "Show or change what a product is made on."),
                ("lock", "packages", "Resolve the Debian packages and lock them."),
                ("mirror", "packages", "Keep all locked packages in a directory."),
            ),
            "Releases": (
                ("cut", "cut", "Build, check, sign and publish a release."),
                ("channels", "channels", "Show what each channel points at."),
                ("promote", "channels", "Publish a release in the next channel, unchanged."),
                ("rollout", "channels", "Offer a release to more machines."),
                ("withdraw", "channels", "Take a release out of channels."),
                ("refresh", "channels", "Sign what expires soon anew; run it daily."),
                ("keys", "keys", "Decide who may sign releases."),
                ("package", "package", "Make Python packages of the services."),
                ("serve", "serve", "Publish a repository on this machine."),
                ("verify", "verify", "Check a repository from a pinned root."),
                ("diff", "diff", "Show what two releases differ in."),
                ("reproduce", "reproduce", "Build a target or a release again, and compare."),
            ),
            "Development": (
                ("doctor", "doctor", "Say what this machine lacks, and how to get it."),
                ("run", "run", "Run one of our programs from the work tree."),
                ("bench", "bench", "Measure, and print a table."),
                ("torture", "torture", "Attack one of our services."),
                ("completion", "completion", "Print what has a shell complete these commands."),
                ("manual", "manual", "Write manual pages of these commands."),
            ),
        }.items()
        for name, module, summary in rows
    }
)


def command_name() -> str:
    """The command that was called, or whose words a shell wants completed; empty without one."""
    words = os.environ.get("COMP_WORDS", "").split() if VARIABLE in os.environ else sys.argv
    name = next(iter(words[1:]), "")
    return name if name in COMMANDS else ""

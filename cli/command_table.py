"""The table of top-level commands, which lets `--help` list them without importing them."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType

COMPLETE_ENV = "_STRAKE_COMPLETE"
"""The environment variable that the shell sets when it requests completions."""


@dataclass(frozen=True, slots=True)
class CommandEntry:
    """A command's module, and its section and summary in `--help`."""

    module: str
    name: str
    section: str
    summary: str


_SECTIONS = {
    "Machines": (
        ("build", "system.build", "Build a target, by default the disk image."),
        ("boot", "system.boot", "Build the image and boot it in a virtual machine."),
        ("ssh", "system.boot", "Log in to the running machine as core."),
        ("push", "system.push", "Apply your local changes to a running machine."),
        ("console", "system.console", "Open a machine's web console in a browser."),
        ("config", "system.config", "Validate a cloud-config, Ignition or Butane file."),
        ("installer", "system.installer", "Make a copy of an ISO that installs unattended."),
        ("cluster", "system.cluster", "Create a secure cluster's configs and credentials."),
        ("container", "system.container", "Build container images with BuildKit."),
        ("run", "development.run", "Run etcd, fleetctl and other programs from source."),
    ),
    "Your own system": (
        ("brand", "system.brand", "Give the system your name and keys, in this clone."),
        ("product", "system.product", "Create a brand in a git repository of its own."),
        ("base", "system.product", "Show or update the base version of a product."),
        ("lock", "system.packages", "Resolve the Debian packages and lock them."),
        ("bump", "system.bump", "Update the Debian packages, check them, and commit."),
        ("mirror", "system.packages", "Maintain a local mirror of the locked packages."),
    ),
    "Publishing": (
        ("cut", "releases.cut", "Build, check, sign and publish a release."),
        ("qualify", "releases.qualify", "Run a channel's checks on a release or the work tree."),
        ("promote", "releases.promote", "Publish a release in the next channel, unchanged."),
        ("rollout", "releases.promote", "Set a release's signed percentage, without stages."),
        ("withdraw", "releases.promote", "Withdraw a release from its channels."),
        ("hotfix", "releases.hotfix", "Switch to a branch at a published release, to fix it."),
        ("sources", "releases.sources", "Collect or publish the source code of a release."),
        ("package", "releases.package", "Build Python packages of the services."),
        ("ci", "releases.ci", "Generate release pipelines for GitHub or GitLab."),
    ),
    "Security": (
        ("keys", "releases.keys", "Manage the keys that sign releases."),
        ("audit", "releases.audit", "List the known vulnerabilities of releases."),
        ("publish-advisories", "releases.advise", "Publish advisories and VEX; run this daily."),
    ),
    "Repository": (
        ("repository", "releases.repository", "Configure, copy, restore or move a repository."),
        ("rules", "releases.rules", "Show or change the published rules of channels."),
        ("refresh", "releases.refresh", "Re-sign metadata that expires soon; run this daily."),
        ("monitor", "releases.monitor", "Tell from outside if a repository is about to expire."),
        ("serve", "releases.serve", "Serve a release repository over HTTP."),
        ("export", "releases.export", "Export to a registry, a USB stick, OSTree or an image."),
    ),
    "Inspection": (
        ("channels", "releases.channels", "Show the current release of each channel."),
        ("log", "releases.log", "Show the releases of each channel with their notes."),
        ("diff", "releases.diff", "Show the changes between two releases."),
        ("verify", "releases.verify", "Verify a repository's signatures and files."),
        ("reproduce", "releases.reproduce", "Check that a target or a release is reproducible."),
    ),
    "Testing": (
        ("presubmit", "development.presubmit", "Format, lint and test your change."),
        ("try", "testing.try_", "Run an end-to-end scenario, such as an update."),
        ("bench", "testing.bench", "Run benchmarks."),
        ("torture", "testing.torture", "Run fault-injection tests against a service."),
    ),
    "Development": (
        ("doctor", "development.doctor", "Check that this host can build and boot the image."),
        ("venv", "development.venv", "Create a Python environment for an editor."),
        ("clean", "development.clean", "Free disk space in the cache and in dist/."),
        ("worker", "development.worker", "Run build steps that other hosts send with --remote."),
        ("docs", "development.docs", "Build the manual as a site, and serve it."),
        ("man-pages", "development.man_pages", "Generate man pages for these commands."),
        ("completion", "development.completion", "Print a shell completion script."),
    ),
}
"""The name, the module below `cli.commands`, and the summary of each command."""

COMMANDS: Mapping[str, CommandEntry] = MappingProxyType(
    {
        name: CommandEntry(f"cli.commands.{module}", name, section, summary)
        for section, rows in _SECTIONS.items()
        for name, module, summary in rows
    }
)


def command_name() -> str:
    """Return the command being run or completed, or an empty string if there is none."""
    args = os.environ.get("COMP_WORDS", "").split() if COMPLETE_ENV in os.environ else sys.argv
    words = iter(args[1:])
    name = next(words, "")
    while name.startswith("--remote"):  # Global options precede the command.
        if "=" not in name:
            next(words, "")  # Skip the option's value, as in `--remote URL`.
        name = next(words, "")
    return name if name in COMMANDS else ""

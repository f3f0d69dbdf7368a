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
    "System": (
        ("build", "system.build", "Build a target, by default the disk image."),
        ("boot", "system.boot", "Build the image and boot it in a virtual machine."),
        ("ssh", "system.boot", "Log in to the running machine as core."),
        ("console", "system.console", "Open a machine's web console (Cockpit) in a browser."),
        ("try", "testing.try_", "Run an end-to-end scenario, such as an update."),
        ("config", "system.config", "Validate a cloud-config, Ignition or Butane file."),
        ("cluster", "system.cluster", "Create a secure cluster's configs and credentials."),
        ("container", "system.container", "Build container images with BuildKit."),
        ("brand", "system.brand", "Rebrand the system with your own name and keys."),
        ("new", "system.product", "Create a product in its own git repository."),
        ("base", "system.product", "Show or update the base version of a product."),
        ("lock", "system.packages", "Resolve the Debian packages and lock them."),
        ("bump", "system.bump", "Update the Debian packages, check them, and commit."),
        ("mirror", "system.packages", "Maintain a local mirror of the locked packages."),
    ),
    "Releases": (
        ("cut", "releases.cut", "Build, check, sign and publish a release."),
        ("hotfix", "releases.hotfix", "Switch to a branch at a published release, to fix it."),
        ("channels", "releases.channels", "Show the current release of each channel."),
        ("qualify", "releases.qualify", "Run a channel's checks on a release or the work tree."),
        ("promote", "releases.channels", "Publish a release in the next channel, unchanged."),
        ("rollout", "releases.channels", "Set a release's signed percentage, without stages."),
        ("withdraw", "releases.channels", "Withdraw a release from its channels."),
        ("rules", "releases.rules", "Show or change the published rules of channels."),
        ("advise", "releases.advise", "Publish VEX documents and advisories; run this daily."),
        ("refresh", "releases.channels", "Re-sign metadata that expires soon; run this daily."),
        ("monitor", "releases.monitor", "Tell from outside if a repository is about to expire."),
        ("ci", "releases.ci", "Generate release pipelines for GitHub or GitLab."),
        ("keys", "releases.keys", "Manage the keys that sign releases."),
        ("package", "releases.package", "Build Python packages of the services."),
        ("repository", "releases.repository", "Configure, copy, restore or move a repository."),
        ("serve", "releases.serve", "Serve a release repository over HTTP."),
        ("export", "releases.export", "Export to a registry, a USB stick, OSTree or an image."),
        ("verify", "releases.verify", "Verify a release repository against a trusted root."),
        ("log", "releases.log", "Show the releases of each channel with their notes."),
        ("diff", "releases.diff", "Show the changes between two releases."),
        ("audit", "releases.audit", "List the known vulnerabilities of releases."),
        ("sources", "releases.sources", "Collect or publish the source code of a release."),
        ("reproduce", "releases.reproduce", "Check that a target or a release is reproducible."),
    ),
    "Development": (
        ("doctor", "development.doctor", "Check that this host can build and boot the image."),
        ("presubmit", "development.presubmit", "Run the tests that your change can affect."),
        ("venv", "development.venv", "Create a Python environment for an editor."),
        ("clean", "development.clean", "Free disk space in the cache and in dist/."),
        ("run", "development.run", "Run etcd, fleetctl and other programs from source."),
        (
            "worker",
            "development.worker",
            "Run the build steps that other hosts send with --remote.",
        ),
        ("bench", "testing.bench", "Run benchmarks."),
        ("torture", "testing.torture", "Run fault-injection tests against a service."),
        ("completion", "development.completion", "Print a shell completion script."),
        ("docs", "development.docs", "Build the manual as a site, and serve it."),
        ("manual", "development.manual", "Generate man pages for these commands."),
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
    while name.startswith("--remote"):  # These options precede the command, and each has a value.
        if "=" not in name:
            next(words, "")
        name = next(words, "")
    return name if name in COMMANDS else ""

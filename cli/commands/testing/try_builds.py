"""The scenarios of `./strake try` that build from the source tree."""

__lazy_modules__ = [
    "tests.release.builds.appliance",
    "tests.release.builds.next_debian",
    "tests.release.builds.push",
    "tests.release.builds.remote",
    "tests.release.hotfix.scenario",
    "tests.updates.device",
]

from collections.abc import Callable
from pathlib import Path

import click

from cli import remote as remote_options
from cli.builds import artifacts, product_target, run_build
from cli.commands.testing.try_setup import scenario
from cli.options.completers import complete_targets
from cli.paths import CallerPath
from cli.progress.builds import Durations, Progress
from tests.harness.under_test import IMAGE
from tests.release.builds import modules as kernel_modules
from tests.release.builds import product_images as product
from tests.release.builds.appliance import run as try_appliance
from tests.release.builds.next_debian import run as try_next_debian
from tests.release.builds.push import run as try_push
from tests.release.builds.remote import Digests
from tests.release.builds.remote import run as try_remote
from tests.release.hotfix.scenario import run as try_hotfix
from tests.updates.device import run as try_device
from tools.buildsystem import pants
from tools.buildsystem.interpreter import same_python
from tools.remote.endpoint import Endpoint
from tools.workspace import cache_dir, repo_root, store_dir

_directory_option = click.option(
    "--directory",
    type=CallerPath(file_okay=False),
    help="Keep all files here. Another run goes on with the step that failed.",
)


@click.command()
def appliance() -> None:
    """Build an appliance with nginx, PostgreSQL and a .deb file, and install it from its ISO.

    The product is based on the current commit, and is cut twice. A virtual machine with Secure Boot
    installs the first release unattended, stores a row, updates, and rolls back. It must have the
    row each time, and the second release must be reproducible. The exit status is 1 if any step
    fails.
    """
    with scenario() as context:
        try_appliance(context)


@click.command("next-debian")
def next_debian() -> None:
    """Update a used machine to a release on Debian testing, and roll it back.

    A brand with PostgreSQL is cut on Debian 13 and on Debian testing. The second cut must name the
    database as needing a barrier. The machine must keep its database, a container, etcd and its
    changes in /etc. The exit status is 1 if any step fails.
    """
    with scenario() as context:
        try_next_debian(context)


@click.command("product-images")
def product_images() -> None:
    """Cut a product that has a Containerfile and carries a container image, and update it.

    The product is based on the current commit, and is cut twice. A virtual machine boots the first
    release without a network, updates by a delta, rolls back, and recovers from a full disk. Each
    time, it must run that release's program and image. The exit status is 1 if any step fails.
    """
    with scenario() as context:
        product.run(context)


@click.command()
def push() -> None:
    """Push a product's changes to one machine, which holds a database row throughout.

    The product is based on the current commit, and is cut once. Its machine gets a changed unit,
    an image with another Debian package, and an image that cannot boot. It returns to its channel,
    and then boots a changed image with --keep. The exit status is 1 if any step fails.
    """
    with scenario() as context:
        try_push(context)


@click.command()
def modules() -> None:
    """Build a brand with kernel modules of its own, and load them under Secure Boot.

    The modules come from a source directory, a dkms.conf and one of Debian's DKMS packages. A
    virtual machine must load them before and after an update. A machine that lacks the brand's key
    must boot without them, and say why. The exit status is 1 if any step fails.
    """
    with scenario() as context:
        kernel_modules.run(context)


@click.command()
@_directory_option
def device(directory: Path | None) -> None:
    """Take a device that an earlier base has built through a vendor's releases 1, 2, 1 and 3.

    Its application in /opt must have each release's files, and keep its log. Release 3 comes on a
    USB stick. CAN and Wi-Fi must work on simulated adapters, and a release that runs only on new
    machines must be refused for stable. The exit status is 1 if any step fails.
    """
    with scenario() as context:
        try_device(context, directory)


@click.command()
@_directory_option
def hotfix(directory: Path | None) -> None:
    """Take a CVE from a feed to a hotfix in a bucket, and to a machine that demands a rebuilder.

    A new brand keeps its keys in a mock of Vault, and its releases in an S3 server on this host. It
    cuts a stable release, a newer alpha and a qualified hotfix. The machine must wait until a
    rebuilder has reproduced the hotfix, and the unfixed beta must not reach stable. The exit status
    is 1 if any step fails.
    """
    with scenario() as context:
        try_hotfix(context, directory)


@click.command()
@click.argument("target", required=False, shell_complete=complete_targets)
def remote(target: str | None) -> None:
    """Build TARGET on an empty worker, and compare the result with the local build.

    TARGET defaults to the disk image, so the worker compiles the kernel. The worker runs on this
    host, with TLS and a token. It is killed twice during a step. The first time it stays away, and
    the build must fail with an error that says so. The second time it returns, and the build must
    finish. The exit status is 1 if either does not happen, or if a file differs.
    """
    remote_options.stay_local("this scenario starts its own worker")
    remote_options.load_protocol()
    address = product_target(target or IMAGE)

    def digests_of(built: pants.BuildResult) -> Digests:
        return {str(file.path.relative_to(repo_root())): file.sha256 for file in artifacts(built)}

    def build(endpoint: Endpoint, watch: Callable[[str], None]) -> Digests:
        """Build on the worker at `endpoint`, and pass each line of progress to `watch`."""
        options = remote_options.pants_options(endpoint)
        with Progress(Durations(cache_dir() / "durations-try-remote.json")) as progress:

            def report(line: pants.StepLine) -> None:
                progress.report(line)
                watch(line.text)

            return digests_of(
                pants.package(address, repo_root(), store_dir(), report, options=options)
            )

    with scenario() as context:
        # It gets the command line that runs `./strake`, and the digests of the local build.
        try_remote(context, [*same_python(), "-m", "cli"], digests_of(run_build(address)), build)

"""The scenarios of `./strake try` with containers."""

__lazy_modules__ = ["tests.release.builds.container_build"]

from pathlib import Path

import click

from cli.caches.protos import activate, prepare
from cli.commands.testing.try_setup import scenario
from cli.paths import CallerPath
from release.contents.wheel import contents
from tests.containers import application as shop_application
from tests.containers import deployment, plain_host
from tests.containers import isolation as selinux_isolation
from tests.containers import kubernetes as one_node_kubernetes
from tests.harness.under_test import IMAGE
from tests.release.builds.container_build import run
from tools.workspace import cache_dir, repo_root


@click.command()
@click.option("--vm", is_flag=True, help="Boot the full image in virtual machines.")
@click.option(
    "--plain",
    is_flag=True,
    help="Instead, run gear from the installed package on plain Debian. This needs root.",
)
def containers(vm: bool, plain: bool) -> None:
    """Deploy a web application and its database to two machines with gear.

    Both are built from Git repositories and linked. The application is then updated, rolled back
    after a failed health check and on request, and the database is moved with its data. Then one
    machine runs verified images, rkt's unit files, systemd-nspawn and the first CoreOS tutorial.
    The exit status is 1 if a step fails.
    """
    if vm and plain:
        raise click.UsageError("--plain runs in namespaces only, so it does not go with --vm")
    with scenario() as context:
        if plain:
            # b"" stands in for the archive of the source tree that the package normally contains.
            wheel = contents.strake(repo_root(), prepare(repo_root(), cache_dir()), b"").pure()
            plain_host.run(context, wheel)
        else:
            deployment.run(context, vm=vm)


@click.command()
def application() -> None:
    """Run a shop with PostgreSQL and Redis from its Compose file, and count its confirmed rows.

    The shop is put behind a proxy, updated, rolled back, moved to another host, saved and restored,
    while a client places orders. The exit status is 1 if a step fails or a confirmed row is lost.
    """
    with scenario() as context:
        shop_application.run(context)


@click.command("container-build")
def container_build() -> None:
    """Build a set of Dockerfiles with our BuildKit client and with buildx, and compare the digests.

    Our client builds them twice. Each of the three runs has a private daemon with an empty cache.
    This needs neither root nor a virtual machine. The exit status is 1 if a digest differs.
    """
    activate(repo_root(), cache_dir())
    with scenario() as context:
        run(context)


@click.command()
@click.option(
    "--image",
    "directory",
    type=CallerPath(file_okay=False, exists=True),
    help="Use the image in this directory instead of building one.",
)
def isolation(directory: Path | None) -> None:
    """Try to access the host's files from containers, with SELinux and without it.

    The same image boots twice in a virtual machine, the second time with SELinux left out of the
    kernel's security modules. The exit status is 1 if an outcome is not the expected one, or if
    anything else is denied.
    """
    with scenario({IMAGE: directory}) as context:
        selinux_isolation.run(context)


@click.command()
def kubernetes() -> None:
    """Make a one-node Kubernetes with kubeadm, and update its operating system.

    It runs on the image's etcd and the extension kubernetes, with kube-proxy, and must serve a
    Deployment through a Service before and after the update. The first run downloads 130 MB from
    conda-forge. The exit status is 1 if a step fails.
    """
    with scenario() as context:
        one_node_kubernetes.run(context)

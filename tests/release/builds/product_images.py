"""Cut two releases of a product that has a Containerfile and carries an image, and run them.

The product is created and cut with the commands of the manual. Its machine can reach nothing but
the update repository, and not even that at the first boot and during the rollback.
"""

import json
import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from release.source_tree.git import WorkTree
from services.lib import proc
from services.lib.release.version import Version, load_version
from tests.harness.mocks.registry import busybox, serve_registry
from tests.harness.programs import package_tree
from tests.harness.scenario import ScenarioError, expect, machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, Log, UpdateSetup
from tests.release.builds import product_sources
from tests.release.builds.product_sources import AGENT_REPORT, AGENT_TAG, TOOL
from tests.release.builds.vendor_environment import vendor_environment
from tools.brand import load_brand
from tools.vm import Image, VirtualMachine
from tools.workspace import repo_root

NAME = "acme"
EDITIONS = ("one", "two")
_FILLER = "/var/filler"
_DISK_MIB = 4096


@dataclass(frozen=True, slots=True)
class Product:
    """A product's directory, the versions of its releases, and the first one's build outputs."""

    directory: Path
    versions: tuple[Version, ...]
    first_image: Path


def run(context: Context) -> None:
    """Run the scenario. As a new product, this one has the short list of checks."""
    product = cut_product(repo_root(), context.work, context.log)
    repository = product.directory / "dist/repository"
    check_sbom(repository, product.versions[-1], context.log)
    server = context.serve(repository, load_brand(product.directory).root.read_bytes())
    setup = context.update_setup(
        Image.load(product.first_image), server=server, disk_size=_DISK_MIB
    )
    run_machine(setup, product.versions, context.log)


def cut_product(root: Path, work: Path, log: Log) -> Product:
    """Create a product on the commit of the clone `root`, and cut a release of each edition.

    Raises:
        ProgramFailed: a command failed.
    """
    directory = work / NAME
    versions = []

    def strake(*arguments: str) -> None:
        log(f"strake {' '.join(arguments)}")
        place = directory if directory.exists() else root
        proc.run([place / "strake", *arguments], base=vendor_environment(), cwd=place, on_line=log)

    strake("product", "new", str(directory), "--flavor", "lean")
    program = package_tree("tests") / "bin/busybox"
    with serve_registry(program) as registry:
        digest = registry.add("busybox", busybox(program))
        base = f"127.0.0.1:{registry.server_port}/busybox@{digest}"
        for edition in EDITIONS:
            product_sources.write(directory, base, edition)
            strake("lock")
            tree = WorkTree(directory)
            tree.commit(f"Ship edition {edition}", *map(Path, tree.files()))
            strake("cut", "alpha")
            versions.append(load_version(directory / "version.toml"))
            if edition == EDITIONS[0]:
                shutil.copytree(directory / f"dist/os.brands.{NAME}/image", work / "first")
    return Product(directory, tuple(versions), work / "first")


def check_sbom(repository: Path, version: Version, log: Log) -> None:
    """Raise ScenarioError unless the release's SBOM lists the carried image and its base."""
    sbom = next(repository.rglob(f"*{NAME}_{version}.cdx.json"))
    components = json.loads(sbom.read_text("utf-8"))["components"]
    images = [each["name"] for each in components if each["type"] == "container"]
    expect(
        AGENT_TAG in images and any("/busybox@sha256:" in name for name in images),
        f"the SBOM of {version} lists the images {images}",
    )
    log(f"the SBOM of {version} lists {' and '.join(images)}")


def run_machine(setup: UpdateSetup, versions: Sequence[Version], log: Log) -> None:
    """Boot the first release, update it by a delta, roll back, and recover from a full disk.

    Raises:
        ScenarioError: a release did not run its own tool and image, or the update was not a delta.
    """
    first, second = versions
    setup.server.unplugged = True
    with setup.machine(fresh=True) as machine:
        machines.expect_version(machines.wait_booted(machine), first)
        _expect_edition(machine, EDITIONS[0], f"{first} has booted without a network", log)

        setup.server.unplugged = False
        _update_by_delta(machine, second, log)
        setup.server.unplugged = True
        machines.expect_version(machines.reboot(machine), second)
        _expect_edition(machine, EDITIONS[1], f"{second} has booted without a network", log)

        machine.ssh("sudo strakectl rollback", timeout=UPDATE_TIMEOUT_S)
        machines.expect_version(machines.reboot(machine), first)
        _expect_edition(machine, EDITIONS[0], f"{first} is back", log)

        _lose_the_image_on_a_full_disk(machine, log)
        machine.ssh(f"sudo rm {_FILLER} {AGENT_REPORT}")
        machines.reboot(machine)
        _expect_edition(machine, EDITIONS[0], f"{first} has booted with free space again", log)


def _lose_the_image_on_a_full_disk(machine: VirtualMachine, log: Log) -> None:
    machine.ssh("sudo podman system prune --all --force", timeout=UPDATE_TIMEOUT_S)
    machine.ssh(f"sudo sh -c '! cat /dev/zero >{_FILLER}'", timeout=UPDATE_TIMEOUT_S)
    try:
        machines.reboot(machine)
    except ScenarioError as error:
        if "carried-images.service" not in error.message:
            raise
    else:
        raise ScenarioError("the image was pruned and STATE is full, but no unit has failed")
    log("with a pruned image and a full STATE, the machine boots and reports the failed unit")


def _update_by_delta(machine: VirtualMachine, version: Version, log: Log) -> None:
    command = f"sudo strakectl update --to {version} --dry-run --json"
    preview = json.loads(machine.ssh(command, timeout=UPDATE_TIMEOUT_S).text)
    log(machines.update(machine, version))
    journal = machine.ssh("sudo journalctl --boot --unit update-engine.service --output cat").text
    expect(
        preview["exact"] and "downloading blocks instead" not in journal,
        f"the update to {version} did not use a delta: {preview}\n{journal}",
    )
    log(f"the delta to {version} has {preview['bytes']:,} bytes")


def _expect_edition(machine: VirtualMachine, edition: str, situation: str, log: Log) -> None:
    for command, expected in (
        ("systemctl is-active acme-tool.service agent.service", "active active"),
        (TOOL, edition),
        (f"stat --format=%C {TOOL}", "system_u:object_r:usr_t:s0"),
        (f"cat {AGENT_REPORT}", edition),
        ("sudo podman images --format '{{.Repository}}:{{.Tag}}'", AGENT_TAG),
    ):
        found = " ".join(machine.ssh(command, check=False, timeout=UPDATE_TIMEOUT_S).text.split())
        expect(
            found == expected, f"{situation}, but `{command}` prints {found!r}, not {expected!r}"
        )
    log(f"{situation}; its tool and its container are edition {edition}")

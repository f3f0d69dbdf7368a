"""Follow docs/release/appliance.md: build an appliance, install it, update it and reproduce it.

The appliance is a *product*: a vendor's brand in a git repository of its own. It has nginx,
PostgreSQL and a package of its own, `acme-agent`, and no cluster tools. Its second release adds
memcached, whose user would take PostgreSQL's UID if the IDs were not locked.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from release.source_tree.git import WorkTree
from services.lib import proc
from services.lib.release.version import Version, load_version
from tests.harness.scenario import expect, expect_equal, expect_in, machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_TIMEOUT_S, Log, UpdateSetup
from tests.release.builds import appliance_sources as sources
from tests.release.builds.vendor_environment import vendor_environment
from tools.brand import load_brand
from tools.vm import Image, VirtualMachine
from tools.workspace import repo_root

NAME = "acme"
FIRST_SERVICES = ("nginx", "postgresql")
SECOND_SERVICES = ("memcached", *FIRST_SERVICES)
_HOSTNAME = "installed"
_DISK = "/dev/vda"
_DISK_MIB = 6144
_INSTALLED = rf"is installed on {_DISK}\. Rebooting into it"
_NOT_INSTALLED = r"installation has failed: .*\w|Remove the installer"
_PSQL = "sudo -u postgres psql --quiet --no-align --tuples-only --command"
_ROW = "kept"
_FACTORY_KEY = "-----BEGIN PRIVATE KEY-----"


@dataclass(frozen=True, slots=True)
class Product:
    """A product's directory, and where the output of its commands goes."""

    directory: Path
    log: Log

    @classmethod
    def create(cls, base: Path, directory: Path, log: Log) -> Product:
        """Create the appliance on the commit of the clone `base`."""
        options = ("--title", "Acme Box", "--format", "iso")
        _run(base, ("product", "new", str(directory), *options), log)
        sources.write(directory)
        return cls(directory, log)

    @property
    def repository(self) -> Path:
        """The directory of its releases."""
        return self.directory / "dist/repository"

    def strake(self, *arguments: object) -> None:
        """Run a command in the product. Raises ProgramFailed."""
        _run(self.directory, [str(argument) for argument in arguments], self.log)

    def cut(self, services: Sequence[str]) -> Version:
        """Release the appliance with these services, and return the version."""
        sources.choose_services(self.directory, services)
        self.strake("lock")
        tree = WorkTree(self.directory)
        tree.commit(f"Ship {', '.join(services)}", *map(Path, tree.files()))
        self.strake("cut", "alpha")
        return load_version(self.directory / "version.toml")

    def released(self, version: Version, suffix: str) -> Path:
        """Return the published file of a release whose name ends with `suffix`."""
        return next(self.repository.rglob(f"*{NAME}_{version}*{suffix}"))


def _run(place: Path, arguments: Sequence[str], log: Log) -> None:
    log(f"strake {' '.join(arguments)}")
    proc.run([place / "strake", *arguments], base=vendor_environment(), cwd=place, on_line=log)


def run(context: Context) -> None:
    """Run the scenario."""
    product = Product.create(repo_root(), context.work / NAME, context.log)
    first = product.cut(FIRST_SERVICES)
    second = product.cut(SECOND_SERVICES)
    check_sbom(product, second)
    run_machine(context, product, first, second)
    product.strake("reproduce", second)


def check_sbom(product: Product, version: Version) -> None:
    """Raise ScenarioError unless the SBOM lists what was added, and not what was removed."""
    components = json.loads(product.released(version, "-metal.cdx.json").read_bytes())["components"]
    purls = {component["name"]: component.get("purl", "") for component in components}
    expect_in("pkg:deb/vendor/acme-agent@", purls.get("acme-agent", ""))
    for name in SECOND_SERVICES:
        expect_in(f"pkg:deb/debian/{name}@", purls.get(name, ""))
    expect("git" not in purls, "the SBOM lists git, which was removed")


def run_machine(context: Context, product: Product, first: Version, second: Version) -> None:
    """Install the first release under Secure Boot, store a row, update, and roll back."""
    config = context.work / "config.yaml"
    installer = context.work / "install.iso"
    config.write_text(f"#cloud-config\nhostname: {_HOSTNAME}\n", "utf-8")
    iso = product.released(first, ".iso")
    (factory := context.work / "factory").mkdir()
    (factory / "device.key").write_text(_FACTORY_KEY, "utf-8")
    options = ("--disk", _DISK, "--config", config, "--factory", factory)
    product.strake("installer", iso, *options, "-o", installer)
    setup = _blank_server(context, product)
    with_installer = replace(setup, qemu_args=_boot_from_cd(installer))

    setup.server.unplugged = True  # The machine must not find the second release yet.
    with with_installer.machine(fresh=True) as machine:
        machines.expect_version(_wait_installed(machine), first)
        _expect_settings(machine)
        machine.ssh(f"{_PSQL} \"create table notes as select '{_ROW}' as note\"")
        key = _expect_running(machine, FIRST_SERVICES)
        context.log(f"the ISO has installed {first}, which has stored a row")

        setup.server.unplugged = False
        context.log(machines.update(machine, second))
        machines.expect_version(machines.reboot(machine), second)
        expect_equal(_expect_running(machine, SECOND_SERVICES), key, "the key after the update")
        context.log(f"{second} runs memcached too, and has the row")

        machine.ssh("sudo strakectl rollback", timeout=UPDATE_TIMEOUT_S)
        machine.shutdown()

    # The firmware has forgotten its boot order, and the installer is in the drive again.
    with with_installer.machine() as machine:
        machines.expect_version(_wait_installed(machine), first)
        expect_equal(_expect_running(machine, FIRST_SERVICES), key, "the key after the rollback")
        context.log(f"the ISO has not installed again; {first} is back, and has the row")


def _blank_server(context: Context, product: Product) -> UpdateSetup:
    blank = context.work / "blank.raw"
    blank.write_bytes(bytes(1 << 20))
    brand = load_brand(product.directory)
    return context.update_setup(
        Image(disk=blank, kernel=None, uki=None, slot=None, cmdline=""),
        server=context.serve(product.repository, brand.root.read_bytes()),
        disk_size=_DISK_MIB,
        memory=2048,
        cpus=1,
        secure_boot=product.directory / "keys/secure-boot.crt",
    )


def _boot_from_cd(iso: Path) -> tuple[str, ...]:
    """Return QEMU's arguments for a CD drive that comes before the disk in the boot order."""
    file = str(iso).replace(",", ",,")
    return (
        *("-drive", f"if=none,id=cd,media=cdrom,readonly=on,format=raw,file={file}"),
        *("-device", "ich9-ahci,id=sata"),
        *("-device", "ide-cd,drive=cd,bus=sata.0,bootindex=0"),
    )


def _wait_installed(machine: VirtualMachine) -> Version:
    """Wait until the installer has handed over to the disk, and return the version there."""
    found = machine.console.wait_for((_INSTALLED, _NOT_INSTALLED), UPDATE_TIMEOUT_S)
    expect(found.pattern == _INSTALLED, found.line.text)
    return machines.wait_booted(machine, machine.console.mark())


def _output(machine: VirtualMachine, command: str) -> str:
    return machine.ssh(command, timeout=UPDATE_TIMEOUT_S).text.strip()


def _expect_settings(machine: VirtualMachine) -> None:
    expect_equal(_output(machine, "hostname"), _HOSTNAME, "the host name")
    factory = _output(machine, "stat -c '%U %a' /oem/device.key; sudo cat /oem/device.key")
    expect_equal(factory, f"root 600\n{_FACTORY_KEY}", "the factory's key")
    expect_in(sources.KERNEL_ARGUMENT, _output(machine, "cat /proc/cmdline"))
    slot = _output(machine, "lsblk --bytes --noheadings -o SIZE /dev/disk/by-partlabel/ROOT-B")
    expect_equal(int(slot), sources.SLOT_MIB << 20, "the size of a slot")
    expect_equal(_output(machine, "command -v fleetctl || true"), "", "the path of fleetctl")
    expect_in("No problems", _output(machine, "sudo strakectl health"))


def _expect_running(machine: VirtualMachine, services: Sequence[str]) -> str:
    """Check the services and the row. Return the key that acme-agent made at the first boot."""
    for name in services:
        expect_equal(_output(machine, f"systemctl is-active {name}"), "active", name)
    expect_in("nginx", _output(machine, "curl --silent --fail http://127.0.0.1/"))
    expect_equal(_output(machine, f"{_PSQL} 'select note from notes'"), _ROW, "the row")
    expect_equal(_output(machine, f"sudo cat {sources.AGENT_REPORT}"), "acme", "the agent's user")
    return _output(machine, f"sudo cat {sources.AGENT_KEY}")

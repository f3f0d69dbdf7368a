"""`./strake boot --namespaces`: run a brand's root file system as a container, with a shell."""

import click

from cli.work_tree_images import build_tree
from services.lib.release.variants import Variant
from services.package_files.record import PREFIX
from tools.lab import ContainerBackend, Lab, container
from tools.vm.launch import vm_dir
from tools.vm.state import claim

_FAILED_UNITS = "systemctl --failed --plain --no-legend"


def run(name: str, brand: str, variant: Variant, config: bytes | None, *, keep: bool) -> int:
    """Build and boot the system, open a root shell in it, and return the shell's exit status.

    The files of STATE, the writable partition, are saved at the end, for a later run with `keep`.
    """
    container.check_allowed()
    with claim(vm_dir(), name) as directory:
        tree = build_tree(brand, variant)
        state = directory / f"namespaces-{brand}.tar"
        if not keep:
            state.unlink(missing_ok=True)
        with Lab(ContainerBackend(tree, state)) as lab:
            system = lab.start(name, config=config, is_online_at_boot=True)
            assert isinstance(system.handle, container.Container)
            # `PREFIX` marks the notes of the boot step that mounts the files of a brand's packages.
            for line in system.console.text.splitlines():
                if PREFIX in line:
                    click.echo(line[line.index(PREFIX) :], err=True)
            for line in system.run(_FAILED_UNITS).text.splitlines():
                click.echo(f"failed: {line.split()[0]}", err=True)
            click.echo("this is a root shell; leave it to power off", err=True)
            try:
                return system.handle.shell()
            finally:
                system.handle.power_off()

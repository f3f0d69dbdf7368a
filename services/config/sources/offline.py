"""All that a machine knows of its settings without a network, in the order in which it counts."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from services.config.sources import locations, volume_labels
from services.config.sources.metadata import Metadata, SourceError
from services.config.sources.platforms import Platform
from services.config.sources.system import Drive, Files, System


def found(here: Platform, system: System) -> Metadata:
    """What one source cannot give, others may."""
    sources: list[Callable[[], Metadata | None]] = [
        partial(_files, system, locations.credentials(system)),
        partial(locations.first, system, locations.FILES),
        *(partial(_drive, here, system, drive) for drive in _different(system.drives)),
        partial(locations.first, system, locations.KEPT),
        partial(_files, system, locations.boot(system)),
        partial(locations.oem, system),
    ]
    if here.name == "vmware":
        sources.insert(1, partial(_guestinfo, system))
    result = Metadata(here.name)
    for source in sources:
        try:
            result = result.then(source())
        except SourceError as error:
            result = result.then(Metadata(complete=False, notes=(error.message,)))
    return result


def _different(drives: Iterable[Drive]) -> Iterable[Drive]:
    """Without a second one of a name: disks without partitions may look as if they had some."""
    found: dict[str, Drive] = {}
    for drive in drives:
        found.setdefault(drive.label.lower() or drive.device, drive)
    return found.values()


def _drive(here: Platform, system: System, drive: Drive) -> Metadata | None:
    """The settings on a drive that was made for them; all others are left alone."""
    label = drive.label.lower()
    if label in (volume_labels.CONFIG_DRIVE, volume_labels.NO_CLOUD):
        from services.config.sources import drives

        reader = drives.no_cloud if label == volume_labels.NO_CLOUD else drives.config_drive
        with system.opened(drive) as read:
            return reader(read, system.macs)
    if not drive.is_disc or (here.name != "azure" and label not in volume_labels.OVF):
        return None
    from services.config.sources import ovf

    with system.opened(drive) as read:
        environment = read(ovf.FILE)
    return ovf.azure(environment) if here.name == "azure" else _properties(system, environment)


def _guestinfo(system: System) -> Metadata | None:
    from services.config.sources import guestinfo

    variable = system.guestinfo()
    if variable is None:
        return None
    mine = guestinfo.read(variable, system.macs)
    return mine.then(_properties(system, variable("ovfEnv").encode()))


def _properties(system: System, environment: bytes | None) -> Metadata:
    """What an OVF environment says in the names of `guestinfo`."""
    from services.config.sources import guestinfo, ovf

    notes: list[str] = []
    variable = ovf.variable(ovf.properties(environment, notes))
    return guestinfo.read(variable, system.macs).then(Metadata(notes=tuple(notes)))


def _files(system: System, read: Files) -> Metadata | None:
    """Those of a NoCloud drive, lying somewhere else."""
    if not (read("user-data") or read("meta-data")):
        return None
    from services.config.sources import drives

    return drives.no_cloud(read, system.macs)

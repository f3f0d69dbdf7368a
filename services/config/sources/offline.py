"""Reads the datasources that need no network, in order of precedence."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial

from services.config.apply.record import APPLIED
from services.config.desired import File
from services.config.sources import drives, guestinfo, locations, ovf, volume_labels
from services.config.sources.metadata import Metadata, SourceError
from services.config.sources.platforms import Platform
from services.config.sources.system import Drive, Files, System

_TIME_SERVERS = "/run/systemd/timesyncd.conf.d/10-platform.conf"


def collect(current: Platform, system: System) -> Metadata:
    """Merge all local datasources. Skip one that fails, with a warning in `Metadata.notes`."""
    sources: list[Callable[[], Metadata | None]] = [
        partial(_files, system, locations.credentials(system)),
        partial(locations.first, system, locations.FW_CFG_PATHS),
        *(partial(_drive, current, system, drive) for drive in _unique_by_label(system.drives)),
        partial(locations.first, system, locations.INSTALLER_PATHS),
        partial(_files, system, locations.boot(system)),
        partial(locations.oem, system),
    ]
    if current.name == "vmware":
        sources.insert(1, partial(_guestinfo, system))
    result = Metadata(current.name, files=_time_files(current))
    for source in sources:
        try:
            result = result.merge(source())
        except SourceError as error:
            result = result.merge(Metadata(complete=False, notes=(error.message,)))
    return result


def _time_files(current: Platform) -> tuple[File, ...]:
    """Return the platform's NTP servers as a fallback: those of the user or of DHCP come first."""
    text = f"[Time]\nFallbackNTP={' '.join(current.time_servers)}\n"
    return (File(_TIME_SERVERS, text.encode()),) if current.time_servers else ()


def _unique_by_label(drives: Iterable[Drive]) -> Iterable[Drive]:
    """Keep the first drive of each label.

    An unpartitioned disk may seem to have partitions, so that one file system is found twice.
    """
    drives_by_label: dict[str, Drive] = {}
    for drive in drives:
        drives_by_label.setdefault(drive.label.lower() or drive.device, drive)
    return drives_by_label.values()


def _drive(current: Platform, system: System, drive: Drive) -> Metadata | None:
    """Read a config drive, a NoCloud drive or an OVF CD. Other drives are not mounted."""
    label = drive.label.lower()
    if label in (volume_labels.CONFIG_DRIVE, volume_labels.NO_CLOUD):
        reader = drives.no_cloud if label == volume_labels.NO_CLOUD else drives.config_drive
        with system.opened(drive) as read:
            return reader(read, system.macs)
    # An OVF environment is on a CD. On Azure, any CD is tried, and elsewhere only one labeled so.
    if not drive.is_disc or (current.name != "azure" and label not in volume_labels.OVF):
        return None
    with system.opened(drive) as read:
        environment = read(ovf.FILE)
    return ovf.azure(environment) if current.name == "azure" else _properties(system, environment)


def _guestinfo(system: System) -> Metadata | None:
    variable = system.guestinfo()
    if variable is None:
        return None
    metadata = guestinfo.read(variable, system.macs)
    metadata = metadata.merge(_properties(system, variable("ovfEnv").encode()))
    if metadata.user_data == guestinfo.ERASED and system.read(str(APPLIED)) is None:
        # STATE has been wiped. Applying the placeholder would use up the first boot.
        note = "the config has been erased from guestinfo: set it again"
        return replace(metadata, user_data=None, notes=(*metadata.notes, note))
    return metadata


def _properties(system: System, environment: bytes | None) -> Metadata:
    """Read the properties of an OVF environment as `guestinfo` variables."""
    notes: list[str] = []
    variable = ovf.variable(ovf.properties(environment, notes))
    return guestinfo.read(variable, system.macs).merge(Metadata(notes=tuple(notes)))


def _files(system: System, read: Files) -> Metadata | None:
    """Read NoCloud files from a location other than a drive. Return None if there are none."""
    if not (read("user-data") or read("meta-data") or read("network-config")):
        return None
    return drives.no_cloud(read, system.macs)

"""The entry point of `strake-config.service`, which provisions the machine at boot.

1. Everything that needs no network is applied. The service then notifies systemd that it is ready.
   Where necessary, `strake-config-first` delays the boot until that point.
2. The rest is applied as soon as the network is up: instance metadata, and user data that refers to
   remote files or to the machine's IP addresses. A config with `bootcmd` waits for the network too,
   as in cloud-init. If a waiting config has network settings, those are put in force beforehand,
   because the machine may have no network without them.
3. Unit commands run last, in config order, followed by `runcmd`.

STATE is the writable partition. It grows to fill the disk, but only once it is known that no config
wants that space.
"""

from __future__ import annotations

import fcntl
import sys
import time
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from services.config import progress, sources
from services.config.addresses import NAMES
from services.config.apply import record
from services.config.desired import Remote
from services.config.encryption.state import State
from services.config.machine import DEVICE_TIMEOUT_S, LocalMachine
from services.config.provision import Provisioner
from services.config.read import has_boot_commands, is_first_boot_only
from services.config.sources import azure, brand_default
from services.config.sources.client import Client
from services.config.sources.metadata import Metadata, SourceError, nonempty_addresses
from services.config.userdata import decode
from services.lib import files
from services.lib.systemd import systemctl
from services.lib.systemd.notify import sd_notify

SAVED_USER_DATA = Path("/var/lib/strake/config/user-data")
"""A copy of user data that the platform provides only on the first boot."""

_ADDRESS_TIMEOUT_S = 60
"""How long to wait for an IP address before provisioning without one."""

_SHUTDOWN_TIMEOUT_S = 300

_GROWTH = Path("/run/strake/grow")
"""/usr/lib/strake/grow waits for a lock on this file."""

_KERNEL_LOG = Path("/dev/kmsg")
_MAX_RECORD_BYTES = 900
"""The kernel rejects a log record that does not fit its buffer."""


class _OfflineError(Exception):
    """The config needs a download, but the network is not up yet."""


def main() -> int:
    """Provision this machine. Return the exit status, which is 1 if there were problems."""
    system = sources.System()
    machine = LocalMachine(device_timeout=DEVICE_TIMEOUT_S)
    growth = _hold_growth()
    provisioner = Provisioner(
        machine,
        _log,
        system.value("/proc/cmdline"),
        publish=record.Report.save,
        allow_growth=growth.close,
        announce=progress.announce,
    )
    try:
        # If an older release has provisioned this machine, `runcmd` must not treat it as new.
        record.note_adoption()
    except OSError as error:
        provisioner.fail([f"cannot write to {record.APPLIED.parent}: {error.strerror}"])
    record.SCRIPT_FAILED.unlink(missing_ok=True)
    platform = sources.platform(system)
    metadata = _persist_user_data(sources.local(platform, system), provisioner)
    online = sources.is_online(platform, system)  # whether a server is to be asked
    # Whether the brand's default config applies can be decided now if there is local user data, or
    # if there is no server that could supply any. Otherwise it is decided after the server's reply.
    if metadata.user_data or not online:
        metadata = _with_default(metadata, system, provisioner)
    provisioner.apply_metadata(metadata)
    has_final_user_data = metadata.user_data is not None or not online
    applied = has_final_user_data and _apply_offline(provisioner, metadata)
    _reboot_if_needed(provisioner)
    if applied:
        growth.close()
        progress.finish()
    else:
        provisioner.start_network(metadata)
        if metadata.user_data is not None:
            progress.announce(progress.Stage.WAITING, "waiting for the network")
    _save_interim_report(provisioner, applied=applied)
    sd_notify("READY=1")

    # The boot goes on from here, so the network can come up.
    if online:
        # With `on_wait`, an unavailable config URL is retried without end. That would be wrong in
        # two cases. If the machine has local user data, the retries would hold that up. And if a
        # first-boot config has been applied (`APPLIED`), its server is often gone for good.
        needs_config_url = metadata.user_data is None and machine.node(str(record.APPLIED)) is None
        on_wait = provisioner.show_progress if needs_config_url else None
        client = Client(platform.metadata_urls)
        metadata = metadata.merge(sources.network(platform, system, client, on_wait))
        if not applied:
            metadata = _with_default(metadata, system, provisioner)
    elif not metadata.addresses or not applied:
        # No server will report the machine's addresses, so read them from its interfaces. That is
        # skipped only if a datasource has given them, and no config waits for the network.
        metadata = metadata.merge(Metadata(addresses=_wait_for_addresses(system)))
    if not platform.metadata_urls:
        metadata = _with_private_address_as_public(metadata)
    provisioner.apply_metadata(metadata, final=True)
    if platform.name == "azure":
        _report_to_azure(provisioner)
    if not applied:
        provisioner.start_network(metadata)  # The platform may have supplied a config since.
        provisioner.apply_user_data(metadata)
    _reboot_if_needed(provisioner)
    growth.close()

    # `fail` reports the problems that it is given. Usually there are none.
    provisioner.fail(sources.erase_applied_config(platform, system))
    provisioner.fail(State().erase_applied_config(record.is_applied))
    return _finish(provisioner, machine)


def _save_interim_report(provisioner: Provisioner, *, applied: bool) -> None:
    waiting = replace(provisioner.report, outcome=record.Outcome.IN_PROGRESS)
    interim_report = provisioner.report if applied else waiting
    interim_report.save()


def _finish(provisioner: Provisioner, machine: LocalMachine) -> int:
    """Print the findings, run the commands, and return the exit status."""
    for line in (*provisioner.report.findings, *provisioner.report.notes):
        print(line, flush=True)
    _log_lockouts(machine)
    # Stop reporting that provisioning is under way. That cannot wait until the unit commands have
    # run, because one of them may block for as long as the machine runs.
    progress.finish()
    provisioner.run_commands()
    provisioner.report.save()
    progress.finish()  # `run_commands` announces progress again if the config has `runcmd`.
    return 1 if provisioner.report.problems else 0


def _hold_growth() -> ExitStack:
    """Keep STATE from filling its disk, until the result is closed.

    A first-boot config may want that space for partitions of its own. No lock is taken once such a
    config has been applied.
    """
    stack = ExitStack()
    if _GROWTH.exists() and not record.APPLIED.exists():
        fcntl.flock(stack.enter_context(_GROWTH.open()), fcntl.LOCK_SH)
    return stack


def _reboot_if_needed(provisioner: Provisioner) -> None:
    """Reboot if the config needs that. The boot waits until systemd stops this service."""
    if not provisioner.reboot_reasons:
        return
    _log(f"rebooting to {' and '.join(provisioner.reboot_reasons)}")
    systemctl.run("reboot", "--no-wall", "--check-inhibitors=no")
    time.sleep(_SHUTDOWN_TIMEOUT_S)
    sys.exit(1)


def _apply_offline(provisioner: Provisioner, metadata: Metadata) -> bool:
    """Apply the user data unless it needs the network. Return whether it was applied.

    Whether a config needs a download is found by trying. Downloads come before the config's first
    write, so a `fetch` that always raises ends the attempt in time.
    """

    def fetch(remote: Remote) -> bytes:
        raise _OfflineError

    configs = [data for data in (metadata.vendor_data, metadata.user_data) if data]
    if any(has_boot_commands(data) or _uses_unknown_address(data, metadata) for data in configs):
        return False
    try:
        provisioner.apply_user_data(metadata, fetch)
    except _OfflineError:
        return False
    return True


def _uses_unknown_address(data: bytes, metadata: Metadata) -> bool:
    """Return whether the user data uses an address variable whose value is not known yet.

    An example is `$private_ipv4`. These variables are not replaced in Ignition or Butane.
    """
    decoded = decode(data)
    if is_first_boot_only(data):
        return False
    text = "".join(part.text for part in (decoded, *decoded.parts))
    return any(f"${name}" in text and name not in metadata.addresses for name in NAMES)


def _wait_for_addresses(system: sources.System) -> dict[str, str]:
    """Wait for an IP address, and return the addresses. Return {} after the timeout.

    A machine without any network interface does not wait.
    """
    if not system.interfaces:
        return {}
    polls_per_s = 5
    for _ in range(_ADDRESS_TIMEOUT_S * polls_per_s):
        if addresses := system.addresses():
            return addresses
        time.sleep(1 / polls_per_s)
    return {}


def _with_private_address_as_public(metadata: Metadata) -> Metadata:
    # Without a cloud's NAT, the private address is also the public address.
    public = nonempty_addresses(public_ipv4=metadata.addresses.get("private_ipv4"))
    return metadata.merge(Metadata(addresses=public))


def _persist_user_data(metadata: Metadata, provisioner: Provisioner) -> Metadata:
    """Save user data that is provided only on the first boot, or restore it on later boots."""
    if metadata.user_data is None and SAVED_USER_DATA.exists():
        return replace(metadata, user_data=SAVED_USER_DATA.read_bytes())
    if metadata.user_data is not None and metadata.first_boot_only:
        # This is synced before the platform is told that it can take the user data away.
        try:
            SAVED_USER_DATA.parent.mkdir(parents=True, exist_ok=True)
            files.write(SAVED_USER_DATA, metadata.user_data, mode=0o600)
            files.sync_directory(SAVED_USER_DATA.parent.parent)
        except OSError as error:
            provisioner.fail([f"cannot save the user data for later boots: {error.strerror}"])
    return metadata


def _with_default(metadata: Metadata, system: sources.System, provisioner: Provisioner) -> Metadata:
    """Add the brand's default config, if no datasource has user data.

    If one has, a marker is written instead, so that later boots never use the default config.
    """
    try:
        return brand_default.complete(metadata, system)
    except OSError as error:
        provisioner.fail([f"cannot note that the default config is replaced: {error.strerror}"])
        return metadata


def _report_to_azure(provisioner: Provisioner) -> None:
    try:
        azure.report_ready(Client(azure.WIRE_SERVER))
    except SourceError as error:
        provisioner.fail([error.message])


def _log_lockouts(machine: LocalMachine) -> None:
    """Show on the console why a user cannot log in. That user cannot run `config status`."""
    # Imported lazily: it is large, and the boot does not wait for this point.
    from services.config.predict.status import lockouts

    for line in lockouts(machine):
        _log(line)


def _log(text: str) -> None:
    """Write a message to all consoles and to the journal.

    The prefix is a syslog level: `<0>` is "emergency", which consoles show, and `<3>` is "error".
    """
    if _KERNEL_LOG.is_char_device():
        _KERNEL_LOG.write_bytes(f"<0>strake-config: {text}".encode()[:_MAX_RECORD_BYTES] + b"\n")
    else:  # in a container
        print(f"<3>{text}", flush=True)


if __name__ == "__main__":
    sys.exit(main())

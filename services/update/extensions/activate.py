"""Make systemd-sysext load the enabled extensions now, without a reboot.

*Managed* extensions are those that the release publishes and the machine has enabled. *Own* images
are those that the owner has put into systemd's extension directories.

systemd merges the images again only if a downloaded extension is not loaded, a loaded one is no
longer wanted, or an image was replaced. Two extensions also have services to start and stop:

- Docker: without the extension, podman serves Docker's socket. Loading it hands the socket to
  Docker Engine, and unloading it hands the socket back. The units that depend on docker.service are
  started again afterwards.
- Cockpit: loading it starts the web console's socket, and unloading it ends the open sessions.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from services.lib.errors import StrakeError
from services.update.extensions.follow import SELECT_UNIT
from services.update.extensions.host import (
    COCKPIT,
    DOCKER,
    RUN,
    SYSEXT,
    ExtensionError,
    ExtensionHost,
)
from services.update.extensions.inventory import ExtensionInventory
from services.update.extensions.store import ExtensionStore

_CHECK = "/usr/lib/strake/check-extensions"
_SERVICE = "docker.service"
_SOCKET = "docker.socket"
_APPLY = "strake-extensions-apply.service"
_MODULES = "kernel-modules.service"
"""Loads the vendor's kernel modules. Only an image with such modules has it."""
_CONSOLE = "cockpit.socket"
_CONSOLE_UNITS = (_CONSOLE, "cockpit.service", "cockpit-session*", "cockpit-wsinstance-*")
_SETUP = (("sysusers.d", ("systemd-sysusers",)), ("tmpfiles.d", ("systemd-tmpfiles", "--create")))
"""Directories in /usr/lib whose files take effect at boot, and the programs that apply them."""


def activate(host: ExtensionHost, *, replaced: bool = False) -> None:
    """Merge the downloaded extensions and unmerge the disabled ones.

    Pass `replaced` if the image of a loaded extension has changed, which forces a new merge.

    Raises:
        StrakeError: systemd failed, or did not load a downloaded extension.
    """
    inventory = ExtensionInventory.take(host)
    store = ExtensionStore(host)
    own = [image for image in inventory.own if image.kind is SYSEXT]
    downloaded = {name for name in inventory.managed if store.has(inventory.running, name)}
    to_load = {name for name in downloaded if not host.is_loaded(name)}
    to_unload = host.merged() - inventory.managed - {image.name for image in own}
    # Docker Engine stays if its extension is enabled, or if one of the owner's images is a copy.
    keeps_engine = DOCKER in inventory.managed or any(
        image.release and image.release.name == DOCKER for image in own
    )
    had_console = host.is_loaded(COCKPIT)
    with ExitStack() as stack:
        # A switch stops Docker's units now, and starts their replacements when this block ends,
        # after the merge. `_CHECK` runs last, even if the block fails.
        stack.callback(host.run, _CHECK, check=False)
        # If dockerd exists already, another image provides Docker Engine, and no switch is needed.
        if DOCKER in to_load and not host.path("/usr/sbin/dockerd").exists():
            stack.enter_context(_switching_to_engine(host))
        elif not keeps_engine and (host.is_loaded(DOCKER) or _is_flagged(host)):
            stack.enter_context(_switching_to_podman(host))
        # That unit selects the running release's builds for systemd-sysext.
        host.systemctl("restart", SELECT_UNIT)
        if to_load or to_unload or replaced:
            _merge(host)
    if had_console and not host.is_loaded(COCKPIT):
        # Units keep running when their files disappear, and so would the open sessions.
        host.systemctl("stop", *_CONSOLE_UNITS, check=False)
    _require_loaded(host, inventory, downloaded)
    _repeat_failed_health_checks(host, inventory, store)
    if COCKPIT in to_load:
        _open_console(host)


def _require_loaded(host: ExtensionHost, inventory: ExtensionInventory, names: set[str]) -> None:
    for name in sorted(names):
        if not host.is_loaded(name):
            raise ExtensionError(
                f"the extension {name} is enabled, but not loaded: {inventory.why_not_merged()}",
                "check the log",
                command="journalctl -b -u systemd-sysext",
            )


def _repeat_failed_health_checks(
    host: ExtensionHost, inventory: ExtensionInventory, store: ExtensionStore
) -> None:
    # An "absent" file in the store records that the release does not publish the extension.
    is_complete = all(
        host.is_loaded(name) or store.has(inventory.running, name, "absent")
        for name in inventory.managed
    )
    # The health checks fail while an enabled extension is missing. If none is missing any more,
    # starting boot-complete.target runs the checks again.
    if is_complete and _has_failed(host, "strake-health.service"):
        _start(host, ["boot-complete.target"])


def _open_console(host: ExtensionHost) -> None:
    """Start the web console's socket, unless it is masked. Raises ExtensionError."""
    if _property(host, _CONSOLE, "LoadState") == "masked":
        return
    try:
        host.systemctl("start", _CONSOLE)
    except StrakeError as error:
        raise ExtensionError(
            f"the extension {COCKPIT} is loaded, but the web console cannot listen",
            "see whether another program has its port",
            command=f"systemctl status {_CONSOLE}",
        ) from error


def _merge(host: ExtensionHost) -> None:
    """Have systemd-sysext merge the images, and set up what the new ones bring, as a boot would.

    Only the sysusers.d and tmpfiles.d files that have appeared with this merge are applied.
    """
    before = [set(host.path(f"/usr/lib/{name}").glob("*.conf")) for name, _ in _SETUP]
    # A failure shows as an extension that is not loaded, which the caller reports.
    host.systemctl("reload-or-restart", "systemd-sysext.service", check=False)
    host.systemctl("daemon-reload")
    for (name, program), old in zip(_SETUP, before, strict=True):
        if new := set(host.path(f"/usr/lib/{name}").glob("*.conf")) - old:
            host.run(*program, *sorted(path.name for path in new), check=False)
    host.systemctl("restart", _APPLY, check=False)
    if host.path(f"/usr/lib/systemd/system/{_MODULES}").exists():
        host.systemctl("restart", _MODULES, check=False)


@contextmanager
def _switching_to_engine(host: ExtensionHost) -> Iterator[None]:
    """Stop the podman-based Docker units, and afterwards start Docker Engine's units."""
    waiting = _blocked_by_failure(host)
    stopped = _stop(host, _SERVICE, _SOCKET, "docker-socket.service")
    yield
    if not host.is_loaded(DOCKER):
        return
    host.systemctl("start", _SOCKET, check=False)
    host.systemctl("restart", "--no-block", "docker-restart.service", check=False)
    _start(host, [*stopped, *waiting])


@contextmanager
def _switching_to_podman(host: ExtensionHost) -> Iterator[None]:
    """Stop Docker Engine, and afterwards link its socket to podman's and restart the units."""
    waiting = _blocked_by_failure(host)
    stopped = _stop(host, _SERVICE, "containerd.service")
    yield
    # Until it was unmerged, the extension kept docker.socket active with Upholds=. A client may
    # have used the socket meanwhile, and so have started docker.service again.
    _stop(host, _SERVICE, _SOCKET, "containerd.service")
    socket = host.path("/run/docker.sock")
    socket.unlink(missing_ok=True)
    socket.symlink_to("/run/podman/podman.sock")
    _start(host, [*stopped, *waiting])


def _stop(host: ExtensionHost, *units: str) -> list[str]:
    """Stop those of `units` that are active, and return the units to start again afterwards.

    If docker.service was stopped, the result is that service and the active units that depend on
    it, which systemd has stopped too. Otherwise the result is empty.

    Inactive units are left alone. At boot, such a unit may have a start job that waits for this
    program, and `systemctl stop` would cancel the job.
    """
    active = [unit for unit in units if _property(host, unit, "ActiveState") == "active"]
    dependents = [
        unit for unit in _dependents(host) if _property(host, unit, "ActiveState") == "active"
    ]
    if active:
        host.systemctl("stop", *active)
    return [_SERVICE, *dependents] if _SERVICE in active else []


def _start(host: ExtensionHost, units: list[str]) -> None:
    if units:
        host.systemctl("start", "--no-block", "--", *units, check=False)


def _dependents(host: ExtensionHost) -> list[str]:
    """Return the units that require docker.service, or are bound to it."""
    return [
        *_property(host, _SERVICE, "RequiredBy").split(),
        *_property(host, _SERVICE, "BoundBy").split(),
    ]


def _blocked_by_failure(host: ExtensionHost) -> list[str]:
    """If docker.service has failed, return it and the units that could not start without it.

    Those are its dependents that are enabled (WantedBy), but have never started in this boot (their
    InactiveExitTimestampMonotonic is 0).
    """
    if not _has_failed(host, _SERVICE):
        return []
    return [_SERVICE] + [
        unit
        for unit in _dependents(host)
        if _property(host, unit, "WantedBy")
        and _property(host, unit, "InactiveExitTimestampMonotonic") == "0"
    ]


def _has_failed(host: ExtensionHost, unit: str) -> bool:
    return _property(host, unit, "ActiveState") == "failed"


def _is_flagged(host: ExtensionHost) -> bool:
    """Return whether the Docker extension is marked as enabled for this boot.

    While that mark exists, podman does not serve Docker's socket, even if the extension was never
    loaded. So disabling the extension needs the switch to podman in that case too.
    """
    return host.path(f"{RUN}/enabled/{DOCKER}").exists()


def _property(host: ExtensionHost, unit: str, name: str) -> str:
    return host.systemctl("show", "--value", f"--property={name}", "--", unit, check=False)

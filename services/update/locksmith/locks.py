"""Choose the reboot lock that the settings ask for."""

from __future__ import annotations

from urllib.parse import quote

from services.lib.machine.zincati import node_id
from services.lib.systemd import machine_id
from services.update.locksmith.connection import Connection
from services.update.locksmith.discovery import EtcdSetup
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.fleet_lock import DEFAULT_GROUP, FleetLock
from services.update.settings import Settings, Strategy

Lock = EtcdLock | FleetLock


def choose(config: Settings, etcd: EtcdSetup) -> Lock | None:
    """Return the lock to take before an automatic reboot, or None if there is none."""
    if config.strategy in (Strategy.ETCD_LOCK, Strategy.FLEET_LOCK):
        return configured(config, etcd)
    if config.strategy is Strategy.BEST_EFFORT and etcd.cluster is not None:
        return configured(config, etcd)
    return None


def configured(config: Settings, etcd: EtcdSetup) -> Lock:
    """Return the machine's lock, whether or not its strategy takes it."""
    group = config.values.get("LOCKSMITHD_GROUP", "").strip()
    if config.fleet_lock_url and config.strategy is not Strategy.ETCD_LOCK:
        client = config.values.get("LOCKSMITHD_FLEET_LOCK_ID", "").strip() or node_id(
            machine_id.read()
        )
        return FleetLock(_fleet_lock_url(config), client, group or DEFAULT_GROUP)
    return EtcdLock(etcd.cluster or Connection(), group)


def _fleet_lock_url(config: Settings) -> str:
    """Return the lock server's URL, with the machine's credential if it is the update server."""
    url = config.fleet_lock_url
    token = config.token_for(url)
    if not token or "@" in url:
        return url
    return url.replace("://", f"://machine:{quote(token, safe='')}@", 1)

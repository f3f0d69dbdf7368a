"""The announcements of units that machines keep although the registry disagrees.

For example, etcd is restored from a backup that lacks web.service. The machine that runs the unit
keeps it running, and announces that with the key `kept/web.service/MACHINE`.
"""

from __future__ import annotations

from services.fleet.registry import changes
from services.fleet.registry.store import Item, Store


async def announcements(store: Store, unit: str = "") -> tuple[list[Item], list[Item]]:
    """Return the current and the obsolete announcements of all units, or only those of `unit`.

    A worker's announcement cannot be on the worker's lease, so it can outlive the machine. It is
    current only while the machine's registration lists the unit. Raises StoreError.
    """
    items, _ = await store.read(f"kept/{unit}/" if unit else "kept/")
    # The unit's name and the machine's ID from each worker's key, which is kept/NAME/MACHINE.
    claims = {item: item.key.split("/")[1:] for item in items if is_by_worker(item)}
    machines = await store.get([f"machines/{machine}" for _, machine in claims.values()])
    obsolete = {
        item
        for item, (name, machine) in claims.items()
        if name not in _kept(machines.get(f"machines/{machine}"))
    }
    return [item for item in items if item not in obsolete], list(obsolete)


def is_by_worker(announcement: Item) -> bool:
    """Return whether nothing but a worker vouches for the announced unit file."""
    return bool(changes.load(announcement.value or b"{}").get("worker"))


def unit_file(announcement: Item) -> tuple[str, str]:
    """Return the name and the contents of the announced unit."""
    name = announcement.key.split("/")[1]
    return name, changes.load(announcement.value or b"{}").get("text", "")


def _kept(registration: Item | None) -> tuple[str, ...]:
    if registration is None:
        return ()
    return changes.decode_machine(machine_id="", value=registration.value or b"", changed=None).kept

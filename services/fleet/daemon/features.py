"""The features that fleetd hosts. The failure of one affects neither the others nor the agent.

Each module in `MODULES` has a function `create`, which returns None if this machine does not need
its feature.
"""

from __future__ import annotations

from importlib import import_module

from services.fleet.cluster.hosting import Feature, FeatureHost
from services.fleet.cluster.supervision import log_failure

MODULES = {
    "config": "services.fleet.cluster.group_config.feature",
    "config.machine": "services.fleet.cluster.group_config.machine.feature",
    "ca": "services.fleet.cluster.ca.feature",
    "dns": "services.fleet.cluster.dns.feature",
    "flannel": "services.fleet.cluster.flannel.feature",
    "health": "services.fleet.cluster.health.feature",
    "setup": "services.fleet.cluster.setup.feature",
    "backup": "services.fleet.cluster.backup.feature",
    "secure": "services.fleet.cluster.secure.feature",
}
"""The module of each feature, by its name in the log."""


def create(host: FeatureHost) -> dict[str, Feature]:
    """Return the features that this machine needs, by name."""
    features = {}
    for name, module in MODULES.items():
        try:
            if feature := import_module(module).create(host):
                features[name] = feature
        except Exception as error:  # noqa: BLE001  (it is logged)
            log_failure(f"{name} is disabled until fleetd restarts", error)
    return features

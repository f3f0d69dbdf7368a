"""The features that fleetd hosts. The failure of one affects neither the others nor the agent.

Each module in `MODULES` has a function `create`, which returns None if this machine does not need
its feature.
"""

from __future__ import annotations

from importlib import import_module

from services.cluster.hosting import Feature, FeatureHost
from services.cluster.supervision import log_failure

MODULES = {
    "config": "services.cluster.group_config.feature",
    "config.machine": "services.cluster.group_config.machine.feature",
    "ca": "services.cluster.ca.feature",
    "dns": "services.cluster.dns.feature",
    "flannel": "services.cluster.flannel.feature",
    "health": "services.cluster.health.feature",
    "setup": "services.cluster.setup.feature",
    "backup": "services.cluster.backup.feature",
    "secure": "services.cluster.secure.feature",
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

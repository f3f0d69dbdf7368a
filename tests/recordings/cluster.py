"""A secure cluster of three members and a worker starts a service, and is maintained."""

from enum import StrEnum
from pathlib import Path

from services.lib.proc import Completed
from tests.clusters.secure import provisioned
from tests.harness.scenario.context import Context
from tests.recordings.transcripts import record_scene

_TIMEOUT_S = 180
_UNIT = """\
[Service]
ExecStart=/usr/bin/python3 -m http.server --directory /usr/share 80
Restart=always

[X-Fleet]
Conflicts=web@*.service
"""
"""The manual's `web@.service` without its container, because a lab reaches no registry."""


class ClusterScene(StrEnum):
    """The scenes, in order. The blocks of `NEW` start the instances of `web@.service`."""

    NEW = "new-cluster"
    RUNNING = "cluster"
    MAINTENANCE = "maintenance"


def record(context: Context, root: Path) -> None:
    """Record the scenes on the administrator's workstation."""
    with context.lab() as lab:
        cluster = provisioned.start(lab, 3, 1)
        cluster.admin(f"ln -s {provisioned.CREDENTIALS} /root/prod; cat >/root/web@.service", _UNIT)

        def shell(script: str) -> Completed:
            as_admin = f"cd /root/prod; . ./env; cd /root\n{script}"
            return cluster.workstation.run(as_admin, check=False, timeout=_TIMEOUT_S)

        for scene in ClusterScene:
            record_scene(context, root, scene, shell)

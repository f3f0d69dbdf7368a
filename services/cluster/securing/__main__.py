"""Run one step of `fleetctl secure` on this machine.

The arguments come as JSON on standard input, because some are secret. The result, or `{"error"}`,
goes to standard output.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import closing
from typing import Any

from services.cluster.ca.seed import load_bootstrap
from services.cluster.secure import local, machine_steps
from services.cluster.secure.audit import audit
from services.cluster.secure.etcd_steps import EtcdSteps
from services.cluster.setup import system
from services.etcd.client.gateway import GatewayClient
from services.lib.errors import StrakeError
from services.lib.machine.identity import PATHS
from services.lib.runtime import tasks

_Step = Callable[..., Awaitable[Mapping[str, Any] | None]]
_ETCD_TIMEOUT_S = 30.0


def _in_etcd(step: _Step) -> _Step:
    """Wrap a step that needs etcd, so that it is retried for up to `_ETCD_TIMEOUT_S`.

    `step` gets an etcd client and the prefix of fleet's keys before its own arguments.
    """

    async def run(**arguments: Any) -> Mapping[str, Any] | None:
        prefix = local.fleet_settings().etcd_key_prefix
        with closing(local.etcd()) as etcd:
            return await local.with_retries(
                lambda: step(etcd, prefix, **arguments), _ETCD_TIMEOUT_S
            )

    return run


def _cluster_step(method: _Step) -> _Step:
    """Turn a method of `EtcdSteps` into a step."""
    return _in_etcd(lambda etcd, prefix, **given: method(EtcdSteps(etcd, prefix), **given))


async def _audit(etcd: GatewayClient, prefix: str, **machines: list[str]) -> Mapping[str, Any]:
    """Report what etcd contains apart from what securing the cluster has added."""
    return await audit(etcd, prefix, load_bootstrap(), PATHS.origin.read_text(), **machines)


# Together, these steps give a running cluster TLS and then authentication. fleetctl decides on
# their order, and each may be repeated.
STEPS: Mapping[str, _Step] = {
    "describe-machine": machine_steps.describe,
    "describe-cluster": _cluster_step(EtcdSteps.describe),
    "await-etcd": machine_steps.await_etcd,
    "clear-reserved": _cluster_step(EtcdSteps.clear_reserved),
    "add-tls": machine_steps.add_tls,
    "store-token": _cluster_step(EtcdSteps.store_token),
    "join": machine_steps.join,
    "delete-token": _cluster_step(EtcdSteps.delete_token),
    "move-peer-url": machine_steps.move_peer_url,
    "enable-auth": _cluster_step(EtcdSteps.enable_auth),
    "require-tls": machine_steps.require_tls,
    "finish": machine_steps.finish,
    "audit": _in_etcd(_audit),
}


async def _run(step: _Step, arguments: Mapping[str, Any]) -> Mapping[str, Any]:
    return await step(**arguments) or {}


def main() -> int:
    parser = argparse.ArgumentParser("fleet-securing", description=__doc__)
    parser.add_argument("step", choices=STEPS)
    step = STEPS[parser.parse_args().step]
    arguments = json.load(sys.stdin)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # Finish the step even if the connection is lost.
    try:
        with system.exclusive():
            result = tasks.run(_run(step, arguments))
    except (StrakeError, OSError) as error:
        result = {"error": system.describe(error)}
    print(json.dumps(result))
    return 1 if "error" in result else 0


if __name__ == "__main__":
    sys.exit(main())

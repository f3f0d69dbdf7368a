"""Finds the members whose fleetd runs, but whose etcd is not part of the cluster."""

from __future__ import annotations

from collections.abc import Sequence

from services.cluster.ca.records import MEMBER, State
from services.etcd.client.gateway import GatewayClient
from services.etcd.client.json_api import Json
from services.lib.runtime.tasks import until_first_error

OUT = "out-of-etcd"


async def amend(rows: Sequence[Json], state: State, etcd: GatewayClient) -> list[Json]:
    """Add the health of each member's etcd to the rows of `list-certificates`. Raises StoreError.

    A row says `up` if the machine's fleetd runs. If such a member's etcd is unhealthy, its row gets
    a `problem`, and the state `out-of-etcd`. The exception is an alarm, such as NOSPACE, while no
    member is healthy. That is a problem of the whole cluster, so the row keeps the state `up`.
    """
    etcd_members = (await etcd.call("cluster/member/list", {})).get("members", ())
    voters = {str(peer["ID"]): peer for peer in etcd_members if not peer.get("isLearner")}

    async def error_of(row: Json) -> str | None:
        """Return the error of a member's etcd, "" if it is healthy, or None for any other row."""
        member = voters.get(state.machines[row["id"]].etcd_id)
        if member is None or row["role"] != MEMBER or row["state"] != "up":
            return None
        urls = member.get("clientURLs")
        return await etcd.health(urls[0]) if urls else "it has not started"

    errors = await until_first_error(*map(error_of, rows))

    def amended(row: Json, error: str | None) -> Json:
        if not error:
            return row
        problem = {"problem": f"its etcd is unhealthy ({error}): see `fleetctl health`"}
        is_any_member_healthy = "" in errors
        is_cluster_wide_alarm = error.startswith("ALARM") and not is_any_member_healthy
        return row | problem | ({} if is_cluster_wide_alarm else {"state": OUT})

    return list(map(amended, rows, errors))

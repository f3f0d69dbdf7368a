"""Tells the members whose fleetd runs, but whose etcd is not part of the cluster."""

from __future__ import annotations

from collections.abc import Sequence

from services.etcd.client.gateway import GatewayClient, Json
from services.fleet.cluster.ca.records import MEMBER, State
from services.lib.runtime.tasks import until_first_error

OUT = "out-of-etcd"


async def amend(rows: Sequence[Json], state: State, etcd: GatewayClient) -> list[Json]:
    """Correct the rows of `list-certificates` that call such a member `up`. Raises StoreError."""
    etcd_members = (await etcd.call("cluster/member/list", {})).get("members", ())
    voters = {str(each["ID"]): each for each in etcd_members if not each.get("isLearner")}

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
        is_cluster_wide_alarm = error.startswith("ALARM") and "" not in errors
        return row | problem | ({} if is_cluster_wide_alarm else {"state": OUT})

    return list(map(amended, rows, errors))

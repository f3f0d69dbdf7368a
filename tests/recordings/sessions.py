"""The sessions of `./strake docs record`, and the scenes that pages can ask for."""

from tests.recordings import cluster, downloads, machine, product, rollout

SESSIONS = {
    "rollout": rollout.record,
    "cluster": cluster.record,
    "machine": machine.record,
    "product": product.record,
    "downloads": downloads.record,
}
SCENES = (
    *rollout.RolloutScene,
    *cluster.ClusterScene,
    *machine.MachineScene,
    *product.ProductScene,
)

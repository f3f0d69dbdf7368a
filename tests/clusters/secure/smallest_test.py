"""A cluster from `cluster init`, at the smallest useful size. `./strake try secure` does more."""

from tests.clusters.life import plan, run
from tests.clusters.secure import access, network, provisioned
from tools.lab import Backend, Lab


def test_secure_cluster(way: Backend) -> None:
    """Each step raises ScenarioError with the command that had the wrong outcome."""
    with Lab(way) as lab:
        cluster = provisioned.start(lab, members=1, workers=2, agent_ttl=60)
        access.stranger(cluster)
        access.local_user(cluster)
        access.worker(cluster)
        token = access.revoked_token(cluster)
        network.containers(cluster)
        access.variables(cluster)
        network.group_config(cluster)
        access.logs(cluster, token)
        access.eviction(cluster)
        assert len(cluster.admin("fleetctl list-machines --no-legend").splitlines()) == 2


def test_a_short_life(way: Backend) -> None:
    """`./strake try cluster-life` runs longer ones, in larger clusters."""
    steps = plan.draw(seed=25, members=1, count=2)
    assert steps == ["add-member-blocked", "lose-all"], "choose a seed with a join and a restore"
    with Lab(way) as lab:
        run.live(lab, 25, 1, steps, print)

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from services.cluster.ca import leader, renewal
from services.cluster.ca.testkit import SecureCluster
from services.cluster.ctl import rotation


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureCluster]:
    """One cluster for all tests. Each uses its own tokens, machines and users."""
    with pytest.MonkeyPatch.context() as patch, ExitStack() as cleanup:
        patch.setattr(renewal, "_MIN_RETRY_S", 0.05)
        patch.setattr(leader, "_BUSY_POLL_S", 0.05)
        patch.setattr(leader, "_SETTLE_S", 0.01)
        patch.setattr(rotation, "POLL_S", 0.02)
        yield SecureCluster(tmp_path_factory.mktemp("cluster"), cleanup)

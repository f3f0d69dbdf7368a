from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from services.fleet.authority import duties, renewal
from services.fleet.authority.testkit import Cluster
from services.fleet.ctl import rotation


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """One cluster for all tests. Each uses its own tokens, machines and users."""
    with pytest.MonkeyPatch.context() as patch, ExitStack() as cleanup:
        patch.setattr(renewal, "_MIN_RETRY_S", 0.05)
        patch.setattr(duties, "_BUSY_POLL_S", 0.05)
        patch.setattr(duties, "_SETTLE_S", 0.01)
        patch.setattr(rotation, "POLL_S", 0.02)
        yield Cluster(tmp_path_factory.mktemp("cluster"), cleanup)

import datetime

import pytest

from release.testkit import make_test_keys
from tests.updates.rollouts.simulated import FIRST, SimulatedRollouts
from tests.updates.rollouts.update_server import GROUP


@pytest.mark.costly
def test_the_server_starts_with_its_machines_and_the_user_is_told_where_to_watch(tmp_path):
    lines, keys = [], make_test_keys(tmp_path / "keys", datetime.datetime.now(datetime.UTC))

    with SimulatedRollouts(keys, tmp_path, lines.append, 0.4).started(12, "127.0.0.1:0") as server:
        assert server.api.get(GROUP)["versions"] == {str(FIRST): 12}

    assert server.url in lines[0]
    assert server.token in lines[0]

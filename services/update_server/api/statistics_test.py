"""Which silences the tables of failures list."""

import pytest
import sqlalchemy as sa

from services.update_server.api import statistics
from services.update_server.model import EventKind
from services.update_server.policy import lifecycle
from services.update_server.policy.testkit import World


@pytest.mark.parametrize(
    "step", [EventKind.DOWNLOAD_STARTED, EventKind.DEFERRED, EventKind.INSTALLED]
)
def test_a_silence_is_listed_only_if_the_rollout_counts_it(step):
    world = World()
    world.check("a")
    world.report("a", step)
    (event,) = lifecycle.fall_silent(world.state, world.machines["a"], world.now).events
    listed = statistics._is_failure(sa.literal(event.kind.value), sa.literal(event.detail))
    with sa.create_engine("sqlite://", poolclass=sa.NullPool).connect() as conn:
        assert conn.scalar(sa.select(listed)) == world.rollout.failed
    assert world.rollout.failed == (step is EventKind.INSTALLED)

"""An update survives power cuts."""

from services.lib.release.version import Version
from tests.harness.releases.derived import BootableRelease
from tests.harness.scenario.machines import UpdateSetup
from tests.plugins import updates
from tests.updates import power_cuts
from tests.updates.progress import Stage

newer, situation = updates.newer, updates.situation


def test_power_cuts(situation: UpdateSetup, release: BootableRelease, newer: Version) -> None:
    """Cut the power at two stages of an update.

    For more cuts at random times, run `./strake try update --power-cuts 50`.
    """
    cuts = [power_cuts.PowerCut(1, Stage.WRITE, 0.5), power_cuts.PowerCut(2, Stage.FINALIZE, 0.5)]
    durations = {Stage.WRITE: 10.0, Stage.FINALIZE: 1.0}
    assert (
        power_cuts.run_with_cuts(situation, (release.version, newer), cuts, durations, print) == 1
    )

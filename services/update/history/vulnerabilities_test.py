from release.assurance.advisories.testkit import advise, finding
from release.testkit import NOW
from services.update.history import vulnerabilities
from services.update.history.testkit import A, B, World


def test_the_agent_stores_the_lists_and_a_lost_one_does_not_stop_an_update(tmp_path):
    world = World(tmp_path, dict.fromkeys((A, B), ()))
    repository = world.repository
    advise(repository, {A: [finding("CVE-2026-1000")], B: []}, NOW)
    next(repository.store.targets.glob(f"alpha/vulnerabilities/*.{A}-*")).unlink()
    assert world.install().staged == B
    assert set(vulnerabilities.versions(world.history).values()) == {B}
    advise(repository, {A: [finding("CVE-2026-1000")], B: []}, NOW)
    world.install()
    assert set(vulnerabilities.versions(world.history).values()) == {A, B}

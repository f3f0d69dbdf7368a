import pytest

from tests.bench.growth import etcd
from tests.bench.growth.meter import Cost
from tests.faults.processes import our_server


@pytest.mark.costly
@pytest.mark.parametrize("scenario", ["watchers", "users", "queues"])
def test_a_scenario_measures_its_jobs(scenario, tmp_path):
    outcome = etcd.play(our_server(), scenario, 500, tmp_path / "work")
    assert len(outcome.costs) > 1 and all(cost.cpu > 0 for cost in outcome.costs.values())
    assert outcome.memory > 10


def test_the_worst_row_comes_first(monkeypatch, tmp_path):
    def play(program, scenario, size, work):
        cpu = {"linear": size, "quadratic": size**2 if program == "ours" else size}
        return etcd.Outcome({job: Cost(seconds) for job, seconds in cpu.items()}, 50)

    monkeypatch.setattr(etcd, "play", play)
    rows = etcd.measure(("ours", "theirs"), ["s"], 1, tmp_path, print)
    assert [(row.name, row.value) for row in rows if not row.target_met] == [
        ("s: quadratic, beside etcd", 10),
        ("s: quadratic: ten times the size", 100),
    ]

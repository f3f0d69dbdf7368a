import random

import pytest

from tools.debian import hold


def package(name, version, **fields):
    return {"package": name, "version": str(version), **fields}


def required(names, locked, newest):
    by_name = [{each["package"]: each for each in group} for group in (locked, newest)]
    return hold.with_required(names, by_name[0], by_name[1].get)


@pytest.mark.parametrize(
    ("of_new_a", "of_old_b", "moves"),
    [
        ({"depends": "b (>= 1)"}, {}, False),
        ({"pre-depends": "b:any (>> 1)"}, {}, True),
        ({"depends": "b (>= 2) | c"}, {}, False),
        ({"depends": "added"}, {}, True),
        ({"breaks": "b (<< 2)"}, {}, True),
        ({}, {"depends": "a (= 1)"}, True),
        ({}, {"conflicts": "a (>= 2)"}, True),
    ],
)
def test_a_held_package_moves_only_if_it_must(of_new_a, of_old_b, moves):
    locked = [package("a", 1), package("b", 1, **of_old_b), package("c", 1)]
    locked.append(package("b-data", 1, source="b"))
    newest = [package(name, 2) for name in ("b", "c", "b-data")]
    newest += [package("a", 2, **of_new_a), package("added", 1, depends="b (>= 2)")]
    assert required(["a"], locked, newest).keys() == ({"b", "b-data"} if moves else set())


def test_exactly_the_packages_that_newer_ones_need_move():
    rng, names = random.Random(1), [f"p{n}" for n in range(8)]
    for _ in range(100):
        needs = {a: {b: rng.choice("112") for b in rng.sample(names, 2)} for a in names}
        newest = [
            package(a, 2, depends=", ".join(f"{b} (>= {v})" for b, v in needs[a].items()))
            for a in names
        ]
        expected = {"p0"}
        for _ in names:
            expected |= {b for a in expected for b, v in needs[a].items() if v == "2"}
        assert {"p0", *required(["p0"], [package(a, 1) for a in names], newest)} == expected

import copy
import json

import pytest

from services.config.ignition import schema
from services.config.ignition.testkit import errors, read

VALUES = ("\ud800", 1, [None], [1], {"a": 1})
SIMPLE = {"str": "/etc/a", "int": 1, "bool": True}


def example(kind, spec):
    """Return a value of the type `kind` with every key set."""
    if kind in SIMPLE:
        return SIMPLE[kind]
    kinds = {key: schema.kind_of(entry) for key, entry in spec[kind].items()}
    return {
        key: [example(k, spec)] if is_list else example(k, spec)
        for key, (k, is_list) in kinds.items()
    }


def paths(tree, path=()):
    """Yield the path of every value in a tree."""
    pairs = (
        tree.items()
        if isinstance(tree, dict)
        else enumerate(tree)
        if isinstance(tree, list)
        else ()
    )
    for key, value in pairs:
        yield (*path, key)
        yield from paths(value, (*path, key))


@pytest.mark.costly
@pytest.mark.parametrize(("spec", "version"), [(schema.SPEC_3, "3.6.0"), (schema.SPEC_2, "2.4.0")])
def test_no_value_crashes_the_parser(spec, version):
    sections = example("Config", spec)
    for name, section in sections.items():
        config = {name: section} if name != "ignition" else {}
        for path in paths(config):
            for value in VALUES:
                tree = copy.deepcopy(config)
                inner = tree
                for key in path[:-1]:
                    inner = inner[key]
                inner[path[-1]] = value
                text = json.dumps({"ignition": {"version": version}, **tree})
                result = read(text)
                assert (result.desired is None) == bool(errors(result)), text


def test_output_is_in_schema_order():
    tree = {"storage": {"files": [{"mode": 1, "path": "/a", "contents": {}}], "links": []}}
    assert json.dumps(schema.ordered(tree)) == '{"storage": {"files": [{"path": "/a", "mode": 1}]}}'

import dataclasses
import os
import subprocess
import sys

import pytest

from services.config import fast_imports

TEXTS = [
    "#cloud-config\nhostname: x\nwrite_files: [{path: /etc/x, content: !!binary eA==}]\nbad: 1",
    "#cloud-config\na: \x7f",
    "#cloud-config\na:\n\t- b",
    "#cloud-config\na: *b",
    '{"ignition": {"version": "3.3.0"}, "storage": {"files": [{"path": "/etc/x"}]}}',
    "variant: strake\nversion: 1.0.0\npasswd: {users: [{name: core, groups: [sudo]}]}",
    "#!/bin/sh\n",
]

PROGRAM = """
import sys
from services.config import fast_imports
if sys.argv[1] == "quick":
    fast_imports.install()
from services.config import __main__
from services.config.desired import Context
from services.config.read import read
for text in sys.argv[2:]:
    print(read(text.encode(), Context("x", {"private_ipv4": "10.0.0.1"}), None))
print("inspect" in sys.modules, "yaml.resolver" in sys.modules)
"""


def said(program, *args):
    """What a program prints where nothing was loaded before it."""
    env = {"PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
    command = [sys.executable, "-S", "-c", program, *args]
    return subprocess.run(command, env=env, capture_output=True, text=True, check=True).stdout


def test_a_quick_program_says_the_same():
    quick, plain = (said(PROGRAM, kind, *TEXTS).splitlines() for kind in ("quick", "plain"))
    assert quick[:-1] == plain[:-1] and len(quick) == len(TEXTS) + 1
    assert (quick[-1], plain[-1]) == ("False False", "True True")


def test_more_than_the_doubles_have():
    program = """
from services.config import fast_imports
fast_imports.install()
from typing import Any, NamedTuple
import typing, dataclasses
class Point(NamedTuple):
    x: int
print(Point(1), typing.get_type_hints(Point), dataclasses.is_dataclass(Point))
"""
    assert said(program) == "Point(x=1) {'x': <class 'int'>} False\n"


def classes(module):
    """Sample classes, made by `dataclasses` or by its double."""

    @module.dataclass(frozen=True, slots=True)
    class Base:
        name: "str"
        tags: "tuple" = ()

    @module.dataclass(frozen=True, slots=True)
    class Child(Base):
        secret: "str" = module.field(default="", repr=False)
        more: "dict" = module.field(default_factory=dict, compare=False)

        def __post_init__(self):
            if not self.name:
                raise ValueError("no name")

    return Base, Child


@pytest.mark.parametrize("module", [dataclasses, fast_imports])
def test_classes(module):
    base, child = classes(module)
    one = child("a", secret="s", more={"b": [base("c", (1,))]})
    assert repr(one).endswith(
        "Child(name='a', tags=(), more={'b': [" + repr(base("c", (1,))) + "]})"
    )
    assert one == child("a", secret="s") != child("a") and hash(one) == hash(child("a", secret="s"))
    assert base("a") != child("a") and child("a").more is not child("a").more
    assert module.replace(one, name="d").name == "d" and module.replace(one, name="d").secret == "s"
    assert [item.name for item in module.fields(one)] == ["name", "tags", "secret", "more"]
    inner = {"b": [{"name": "c", "tags": (1,)}]}
    assert module.asdict(one) == {"name": "a", "tags": (), "secret": "s", "more": inner}
    with pytest.raises(ValueError):
        child("")
    with pytest.raises(TypeError):
        child()
    match one:
        case child(name, _, secret):
            assert (name, secret) == ("a", "s")

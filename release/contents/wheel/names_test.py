"""Tests of rewriting source code to use installed module names."""

from __future__ import annotations

import pytest

from release.contents.wheel.errors import WheelError
from release.contents.wheel.names import installed_name, renamed

MODULES = ("services.etcd", "services.fleet", "tools.pylock", "cli.run")


@pytest.mark.parametrize(
    ("inside", "outside"),
    [
        ("services.etcd.client", "strake.etcd"),
        ("services.etcd.client.ops", "strake.etcd.ops"),
        ("services.etcd.clients", "strake._services.etcd.clients"),
        ("services", "strake._services"),
        ("tools.pylock", "strake._tools.pylock"),
        ("toolset.errors", "toolset.errors"),
        ("grpc.aio", "grpc.aio"),
    ],
)
def test_names(inside: str, outside: str) -> None:
    assert installed_name(inside) == outside


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("from tools.pylock import E", "from strake._tools.pylock import E"),
        ("from services import etcd as services", "from strake._services import etcd as services"),
        ("from services.etcd.client.ops import Get", "from strake.etcd.ops import Get"),
        ("from services.etcd import client", "from strake import etcd as client"),
        ("from services.etcd import client as c", "from strake import etcd as c"),
        (
            "from google.protobuf import descriptor_pool as _descriptor_pool",
            "from strake import _pool as _descriptor_pool",
        ),
        ("from google.protobuf import descriptor", "from google.protobuf import descriptor"),
        (
            "from tools import (\n    errors,  # all\n)",
            "from strake._tools import (\n    errors,  # all\n)",
        ),
        ("import tools.pylock as e", "import strake._tools.pylock as e"),
        ("from x import tools", "from x import tools"),
        ("from . import tools", "from . import tools"),
        ("import os, json", "import os, json"),
        ("services.etcd.run(tools.pylock)", "services.etcd.run(tools.pylock)"),
        ("# see services.etcd", "# see services.etcd"),
        ("x = 'services.etcd.server'", "x = 'strake._services.etcd.server'"),
        ("x = 'ä', 'tools.pylock'", "x = 'ä', 'strake._tools.pylock'"),
        ('f"services.fleet.{name}"', 'f"strake._services.fleet.{name}"'),
        ('f"cli.{name}"', 'f"strake._cli.{name}"'),
        ("'see services.methods() of the tools.'", "'see services.methods() of the tools.'"),
        ("'a/services.etcd', 'my.tools.pylock'", "'a/services.etcd', 'my.tools.pylock'"),
        ("'hint: ./strake run etcd'", "'hint: strake run etcd'"),
        (
            "@group(name='cli.run')\ndef run():\n    '''See `tools.pylock`.'''\n",
            "@group(name='strake._cli.run')\ndef run():\n    '''See `strake._tools.pylock`.'''\n",
        ),
    ],
)
def test_sources(before: str, after: str) -> None:
    assert renamed(before, MODULES.__contains__, "x.py") == after


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("\nimport tools.pylock", "x.py:2: this import cannot be renamed"),
        ("import os, tools.pylock as e", "x.py:1: this import cannot be renamed"),
        ("from services.etcd import client, srv", "x.py:1: this import cannot be renamed"),
        ("x = (", "x.py:1: '(' was never closed"),
    ],
)
def test_unsupported_imports_are_rejected(source: str, message: str) -> None:
    with pytest.raises(WheelError, match="^" + message.replace("(", r"\(")):
        renamed(source, MODULES.__contains__, "x.py")

"""The order of the layers, checked on every import: inside functions and for typing too.

    services/lib  <-  services/* and tools  <-  release  <-  tests  <-  cli

Inside a service, the modules and sub-packages of each folder form no loop, and follow the order
that the service's `__init__.py` lists. Jobs that have one implementation keep it.

Tests and test kits are exempt, because no image or wheel contains them.
"""

import ast
import re
from collections import Counter, defaultdict
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import pytest

ROOT = Path("source-tree") if Path("source-tree").is_dir() else Path(__file__).resolve().parents[2]
LAYERS = {"services.lib": 0, "services": 1, "tools": 1, "release": 2, "tests": 3, "cli": 4}
MAX_MODULES = 39
"""A folder with more source modules, not counting `__init__.py`, needs sub-packages."""
OWNERS = {
    # Requests must not follow a redirect to HTTP, leak a login, or ignore the proxy settings.
    "urllib.request": ("services.lib.http",),
    "HTTPSConnection": ("services.lib.http",),
    # From Python 3.13 on, the default context rejects a CA made by plain `openssl req -x509`.
    "create_default_context": ("services.lib.http.tls",),
    "_create_default_https_context": (),
    "_create_unverified_context": (),
    "CertificateBuilder": (
        "services.lib.certificates.pki",
        "release.vendor.brand.secureboot",
        "tests.harness.mocks.sigstore",
    ),
}
"""Names that only the given modules and packages may use. `tests` may too, as an outside client."""
STANDALONE = ("downgrade_script",)
"""Modules that run under older releases, and so cannot use this release's library."""


class Source(NamedTuple):
    imports: set[str]
    owned_names: set[str]
    docstring: str


def read(path, modules):
    tree = ast.parse(path.read_bytes())
    nodes = list(ast.walk(tree))
    return Source(
        set(imports(path, nodes, modules)),
        OWNERS.keys() & set(used_names(nodes)),
        ast.get_docstring(tree, clean=False) or "",
    )


def imports(path, nodes, modules):
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert not node.level, f"{path}: relative imports would escape this test"
            for alias in node.names:
                inner = f"{node.module}.{alias.name}"
                yield inner if inner in modules or is_generated(inner) else node.module


def is_generated(module):
    """Such a module can be imported, although the source tree may not have it."""
    return module.endswith("_pb2")


def component(module):
    """The service, or else the top-level package, that a module belongs to."""
    parts = module.split(".")
    return ".".join(parts[:2]) if parts[0] == "services" else parts[0]


def layer(module):
    return LAYERS.get(component(module), LAYERS["services"])


def allowed(importer, imported):
    if component(importer) == component(imported) or layer(imported) < layer(importer):
        return True
    between_services = importer.startswith("services.") and imported.startswith("services.")
    return between_services and layer(importer) > 0 and imported.split(".")[2:3] == ["client"]


def is_within(module, package):
    return f"{module}.".startswith(f"{package}.")


def is_ordered(module):
    return module.startswith(("services.", "tools.image."))


def siblings(graph):
    """Return {folder: {(importing child, imported child): an example}} for the ordered folders."""
    edges = defaultdict(dict)
    for importer in filter(is_ordered, graph):
        for imported in {name for name in graph[importer] - {importer} if is_ordered(name)}:
            ours, theirs = (f"{name}.__init__".split(".") for name in (importer, imported))
            depth = next(index for index, part in enumerate(ours) if part != theirs[index])
            if depth:
                folder = edges[".".join(ours[:depth])]
                folder[ours[depth], theirs[depth]] = f"{importer} imports {imported}"
    return edges


def loop(edges):
    """Return the imports that form one loop among the children of a folder, if there is any."""
    sorter = TopologicalSorter()
    for importer, imported in edges:
        sorter.add(imported, importer)
    try:
        sorter.prepare()
    except CycleError as error:
        return [edges[pair] for pair in pairwise(error.args[1])]
    return []


def listed_layers(docstring):
    """Return the rank of each name in the indented table after the words `top to bottom`.

    A row is `name, name   description`. A row that is indented further continues a description.
    """
    table = re.search(r"top to\s+bottom.*?\n\n((?: .*?\n|\n)+)", f"{docstring}\n", re.DOTALL)
    rows = re.findall(r"(?m)^ {1,4}(\w+(?:, \w+)*)", table[1]) if table else []
    return {name: rank for rank, row in enumerate(rows) for name in row.split(", ")}


def used_names(nodes):
    """Yield the modules, attributes and imported names that a module mentions."""
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield node.module
            for alias in node.names:
                yield from (alias.name, f"{node.module}.{alias.name}")
        elif isinstance(node, ast.Attribute):
            yield node.attr


@pytest.fixture(scope="module")
def modules():
    found = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
        for package in ("cli", "release", "services", "tests", "tools")
        for path in (ROOT / package).rglob("*.py")
        if not path.stem.endswith(("_test", "_pb2"))
        and not path.stem.startswith(("testkit", "conftest"))
    }
    assert {"cli.app", "tests.faults.run", "services.etcd.raft.node"} <= found.keys()
    return found


@pytest.fixture(scope="module")
def sources(modules):
    return {name: read(path, modules) for name, path in modules.items()}


@pytest.fixture(scope="module")
def graph(sources):
    return {name: source.imports for name, source in sources.items()}


def test_imports_have_no_cycle(graph):
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        pytest.fail(" imports ".join(reversed(error.args[1])))


def test_imports_follow_the_order_of_layers(graph):
    violations = [
        f"{importer} imports {name}"
        for importer, imported in graph.items()
        for name in imported
        if name.partition(".")[0] in LAYERS and not allowed(importer, name)
    ]
    assert sorted(violations) == []


def test_sub_packages_form_no_loop(graph):
    loops = {folder: loop(edges) for folder, edges in siblings(graph).items()}
    report = [f"{folder}: {'; '.join(steps)}" for folder, steps in loops.items() if steps]
    assert not report, "\n".join(report)


def test_each_service_lists_its_layers_and_follows_them(modules, sources, graph):
    edges, problems = siblings(graph), []
    packages = {name for name, path in modules.items() if path.stem == "__init__"}
    for package in sorted(name for name in packages if is_ordered(f"{name}.")):
        ranks = listed_layers(sources[package].docstring)
        if not ranks and package.rpartition(".")[0] == "services":
            problems.append(f"{package} lists no layers from top to bottom")
        inner = {name.rpartition(".")[2] for name in packages if name.rpartition(".")[0] == package}
        problems += [f"{package} does not list {name}" for name in inner - ranks.keys() if ranks]
        problems += [f"{package} has no {n}" for n in ranks if f"{package}.{n}" not in modules]
        problems += [
            f"{example}, but {package} lists {imported} above {importer}"
            for (importer, imported), example in edges[package].items()
            if {importer, imported} <= ranks.keys() and ranks[imported] < ranks[importer]
        ]
    assert not problems, "\n".join(problems)


def test_no_folder_is_crowded(modules):
    counts = Counter(
        name.rpartition(".")[0]
        for name, path in modules.items()
        if is_ordered(name) and path.stem != "__init__"
    )
    assert {folder: count for folder, count in counts.items() if count > MAX_MODULES} == {}


def test_shared_jobs_stay_with_their_owners(sources):
    problems = [
        f"{module} uses {name}"
        for module, source in sources.items()
        if not is_within(module, "tests") and module.rpartition(".")[2] not in STANDALONE
        for name in source.owned_names
        if not any(is_within(module, owner) for owner in OWNERS[name])
    ]
    assert not problems, "\n".join(problems)


def test_a_loop_is_found_at_any_depth_although_no_two_modules_import_each_other():
    a, b = "services.x.inner.a", "services.x.inner.b"
    graph = {f"{a}.high": {f"{b}.low"}, f"{b}.high": {f"{a}.low"}, f"{a}.low": set()}
    graph[f"{b}.low"] = set()
    assert len(loop(siblings(graph)["services.x.inner"])) == 2
    graph[f"{b}.high"] = set()
    assert loop(siblings(graph)["services.x.inner"]) == []


def test_the_table_of_layers_is_parsed():
    text = (
        "X.\n\n    no\n\nFrom top to bottom:\n\n    a, b   one, two\n           more\n    c\n\nEnd."
    )
    assert listed_layers(text + "\n\n    no") == {"a": 0, "b": 0, "c": 1}


@pytest.mark.parametrize(
    "line",
    [
        "import urllib.request",
        "from urllib import request",
        "def f():\n from urllib.request import urlopen",
        "ssl.create_default_context()",
        "from cryptography.x509 import CertificateBuilder as B",
    ],
)
def test_each_way_to_use_an_owned_name_is_seen(line):
    assert OWNERS.keys() & set(used_names(ast.walk(ast.parse(line))))


@pytest.mark.parametrize(
    ("importer", "imported", "expected"),
    [
        ("services.fleet.agent", "services.lib.errors", True),
        ("services.fleet.agent", "services.etcd.client.kv", True),
        ("services.fleet.agent", "services.etcd.server", False),
        ("services.fleet.agent", "tools.brand", False),
        ("services.lib.files", "services.etcd.client", False),
        ("tools.vm", "services.lib.proc", True),
        ("tools.vm", "services.etcd.client", False),
        ("tools.vm", "release.manifest", False),
        ("release.workflows.cut", "services.update.delta", True),
        ("release.workflows.cut", "tests.bench", False),
        ("tests.bench", "cli.app", False),
    ],
)
def test_the_rule(importer, imported, expected):
    assert allowed(importer, imported) == expected

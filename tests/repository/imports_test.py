"""The order of the layers, checked on every import: inside functions and for typing too.

    services/lib  <-  services/* and tools  <-  release  <-  tests  <-  cli

The modules and sub-packages of each folder form no loop. Nothing that `./strake` runs needs pytest.
Jobs that have one implementation keep it. `package_maps_test` checks the order inside each package.

Test files and test kits are exempt from the order, so those of any layer may use the harness.
"""

import ast
import re
from collections import Counter, deque
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from pathlib import Path

import pytest

from tests.repository import import_graph
from tests.repository.import_graph import is_test_code, is_within, siblings

LAYERS = {"services.lib": 0, "services": 1, "tools": 1, "release": 2, "tests": 3, "cli": 4}
BUILT_ON = {"services.cluster": "services.fleet"}
"""A service may import all of the one that it is built on. Of any other, only the `client`."""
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
        "release.branding.brand.secureboot",
        "tests.harness.mocks.sigstore",
    ),
}
"""Names that only the given modules and packages may use. `tests` may too, as an outside client."""
STANDALONE = ("downgrade_script",)
"""Modules that run under older releases, and so cannot use this release's library."""
PYTEST_ONLY = ("tests.plugins", "tests.repository")
"""The packages that only pytest runs. The rest of `tests` is source, which `./strake` runs."""
TEST_COMMANDS = (
    "cli.commands.testing",
    "cli.commands.development",
    "cli.commands.system.boot",  # for the mocks of the clouds
    "cli.reference",  # for the results of the benchmarks
)
"""The only parts of `cli` that may import from `tests`."""


def component(module):
    """The service, or else the top-level package, that a module belongs to."""
    parts = module.split(".")
    return ".".join(parts[:2]) if parts[0] == "services" else parts[0]


def layer(module):
    return LAYERS.get(component(module), LAYERS["services"])


def allowed(importer, imported):
    if component(importer) == "cli" and is_for_pytest(imported):
        return False
    if component(importer) == "cli" and component(imported) == "tests":
        return any(is_within(importer, part) for part in TEST_COMMANDS)
    if component(importer) == component(imported) or layer(imported) < layer(importer):
        return True
    if BUILT_ON.get(component(importer)) == component(imported):
        return True
    between_services = importer.startswith("services.") and imported.startswith("services.")
    return between_services and layer(importer) > 0 and imported.split(".")[2:3] == ["client"]


def is_for_pytest(module):
    return is_test_code(module) or any(is_within(module, package) for package in PYTEST_ONLY)


def paths_to_pytest(starts, imports_of):
    """Return a shortest chain of imports to each module that `starts` load and that imports pytest.

    Importing a module also runs the `__init__.py` of each package above it.
    """
    chains = {start: start for start in starts}
    queue = deque(starts)
    found = []
    while queue:
        module = queue.popleft()
        for name in sorted({*imports_of(module), module.rpartition(".")[0]}):
            chain = f"{chains[module]} -> {name}"
            if name.partition(".")[0] in ("pytest", "_pytest"):
                found.append(chain)
            elif name not in chains:
                chains[name] = chain
                queue.append(name)
    return found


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


def owned_names(text):
    """Return the names in `OWNERS` that a module uses. Most modules need not be parsed for that."""
    if not any(name.partition(".")[0] in text for name in OWNERS):
        return set()
    return OWNERS.keys() & set(used_names(ast.walk(ast.parse(text))))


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
def graph():
    found = import_graph.source_graph()
    assert {"cli.app", "tests.faults.run", "services.etcd.raft.node"} <= found.keys()
    return found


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


def test_not_even_the_tests_of_fleet_import_the_cluster_manager():
    violations = [
        f"{module} imports {name}"
        for module in import_graph.all_files()
        if is_within(module, "services.fleet")
        for name in import_graph.imports_of(module)
        if is_within(name, "services.cluster")
    ]
    assert violations == []


def test_sub_packages_form_no_loop(graph):
    loops = {folder: loop(edges) for folder, edges in siblings(graph).items()}
    report = [f"{folder}: {'; '.join(steps)}" for folder, steps in loops.items() if steps]
    assert not report, "\n".join(report)


def test_source_does_not_import_pytest_even_through_a_test_kit(graph):
    starts = [module for module in graph if not is_for_pytest(module)]
    chains = paths_to_pytest(starts, import_graph.imports_of)
    hint = "./strake runs without pytest. Move what needs it to a conftest.py or to tests/plugins."
    assert not chains, "\n".join([*chains, hint])


def test_the_plugins_that_every_test_depends_on_import_nothing_else_of_the_project():
    plugins = re.findall(r'"(tests\.plugins\.\w+)"', Path("conftest.py").read_text())
    imported = {name for plugin in plugins for name in import_graph.imports_of(plugin)}
    assert len(plugins) > 3
    # `unit_tests` imports this only when it runs without Pants.
    assert imported & import_graph.all_files().keys() <= {*plugins, "tests.runner.unit_programs"}


def test_no_folder_is_crowded():
    counts = Counter(
        name.rpartition(".")[0]
        for name, path in import_graph.source_files().items()
        if path.stem != "__init__"
    )
    assert {folder: count for folder, count in counts.items() if count > MAX_MODULES} == {}


def test_shared_jobs_stay_with_their_owners():
    problems = [
        f"{module} uses {name}"
        for module, path in import_graph.source_files().items()
        if not is_within(module, "tests") and module.rpartition(".")[2] not in STANDALONE
        for name in owned_names(path.read_text("utf-8"))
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


def test_pytest_is_found_behind_a_test_kit_and_its_package():
    imports = {"tests.run": {"tools.x.testkit"}, "tools.x": {"pytest"}, "tools.y": {"pytest"}}
    chains = paths_to_pytest(["tests.run"], lambda module: imports.get(module, ()))
    assert chains == ["tests.run -> tools.x.testkit -> tools.x -> pytest"]


@pytest.mark.parametrize(
    "text",
    [
        "from cli import app",
        "class A:\n def f():\n  from cli.app import main",
        "if a: pass\nelse: import cli.app",
        "try: pass\nexcept E: import cli.app",
        "try: pass\nfinally: import cli.app",
        "match a:\n case 1: import cli.app",
    ],
)
def test_an_import_is_seen_in_any_block(text):
    assert import_graph.imports_in(text, "example.py") == {"cli.app"}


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
    assert owned_names(line)


@pytest.mark.parametrize(
    ("importer", "imported", "expected"),
    [
        ("services.fleet.agent", "services.lib.errors", True),
        ("services.fleet.agent", "services.etcd.client.kv", True),
        ("services.fleet.agent", "services.etcd.server", False),
        ("services.fleet.agent", "tools.brand", False),
        ("services.cluster.daemon", "services.fleet.engine", True),
        ("services.cluster.backup", "services.etcd.server", False),
        ("services.fleet.ctl", "services.cluster.ca", False),
        ("services.config.ctl", "services.fleet.engine", False),
        ("services.lib.files", "services.etcd.client", False),
        ("tools.vm", "services.lib.proc", True),
        ("tools.vm", "services.etcd.client", False),
        ("tools.vm", "release.manifest", False),
        ("release.workflows.cut", "services.update.delta", True),
        ("release.workflows.cut", "tests.bench", False),
        ("tests.bench", "cli.app", False),
        ("tools.buildsystem.doctor", "tests.harness.programs", False),
        ("services.lib.files", "tests.harness.ports", False),
        ("cli.commands.testing.try_", "tests.updates.update", True),
        ("cli.commands.testing.try_", "tests.updates.update_test", False),
        ("cli.commands.testing.try_", "tests.plugins.source_tree", False),
        ("cli.commands.testing.try_", "tests.repository.docs.manual", False),
        ("cli.commands.releases.cut", "tests.harness.under_test", False),
    ],
)
def test_the_rule(importer, imported, expected):
    assert allowed(importer, imported) == expected

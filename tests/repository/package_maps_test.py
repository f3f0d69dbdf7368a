"""Each package with two or more parts lists them in its docstring, in the order of their imports.

The parts are its modules and sub-packages, without test code. `__main__` may be left out. A part
imports only from its own row and from the rows below it. `EXAMPLE` shows the format.
"""

import ast
import re
from collections import Counter, defaultdict

import pytest

from tests.repository import import_graph

EXAMPLE = """The parts, from top to bottom:

    server       what it is for, two or more spaces after the name. A line that is
                 indented further continues the description
    store, wire  related parts may share a row
"""
TABLE = re.compile(r"top\s+to\s+bottom:\n\n((?: {4}.*\n)+)")
ROW = re.compile(r"^ {4}(\w+(?:, \w+)*)(?: {2,}|\n {5,})\S", re.MULTILINE)


def listed_rows(docstring):
    """Return the names in each row of the table of parts. A row needs a description."""
    table = TABLE.search(f"{docstring}\n")
    return [names.split(", ") for names in ROW.findall(table[1])] if table else []


def corrections(docstring, parts, imports):
    """Yield what has to change in a package's docstring, given the imports between its parts."""
    rows = listed_rows(docstring)
    required = parts - {"__main__"}
    if not rows:
        if len(required) > 1:
            yield f"add a table with {', '.join(sorted(required))}"
        return
    ranks = {name: rank for rank, row in enumerate(rows) for name in row}
    for name in sorted(required - ranks.keys()):
        yield f"add a row for {name} {place(name, ranks, imports)}"
    for name, count in Counter(name for row in rows for name in row).items():
        if name not in parts:
            yield f"remove {name}, which is not a part"
        elif count > 1:
            yield f"list {name} only once"
    for (importer, imported), example in imports.items():
        if {importer, imported} <= ranks.keys() and ranks[imported] < ranks[importer]:
            yield f"move {imported} below {importer}, or remove the import: {example}"


def place(name, ranks, imports):
    """Say between which listed parts a new part belongs."""
    users = [part for part in ranks if (part, name) in imports]
    used = [part for part in ranks if (name, part) in imports]
    bounds = []
    if users:
        bounds.append(f"below {users[-1]}")
    if used:
        bounds.append(f"above {used[0]}")
    return " and ".join(bounds) or "anywhere"


def docstring_of(package):
    path = import_graph.all_files().get(package)
    text = path.read_text("utf-8") if path else ""
    return ast.get_docstring(ast.parse(text), clean=False) or ""


def parts_by_package():
    parts = defaultdict(set)
    for module, path in import_graph.source_files().items():
        if path.stem == "__init__":
            parts.setdefault(module, set())
        names = module.split(".")
        for depth in range(1, len(names)):
            parts[".".join(names[:depth])].add(names[depth])
    return parts


def test_each_package_lists_its_parts_in_the_order_of_their_imports():
    packages = parts_by_package()
    assert set(import_graph.TOP_PACKAGES) <= packages.keys()
    imports = import_graph.siblings(import_graph.source_graph())
    problems = [
        f"{package.replace('.', '/')}/__init__.py: {correction}"
        for package, parts in packages.items()
        for correction in corrections(docstring_of(package), parts, imports[package])
    ]
    assert not problems, "\n".join([*problems, "", "The format in the docstring:", "", EXAMPLE])


def test_only_the_table_of_parts_is_parsed():
    docstring = f"X.\n\n    before  no\n\n{EXAMPLE}    long\n        below\n\nEnd.\n\n    after  no"
    assert listed_rows(docstring) == [["server"], ["store", "wire"], ["long"]]


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        (["a", "b", "c"], []),
        (["__main__", "b, a", "c"], []),
        ([], ["add a table with a, b, c"]),
        (["a", "c"], ["add a row for b below a and above c"]),
        (["a", "b", "c", "d"], ["remove d, which is not a part"]),
        (["a", "b", "c", "c"], ["list c only once"]),
        (["b", "a", "c"], ["move b below a, or remove the import: p.a imports p.b.x"]),
    ],
)
def test_a_wrong_table_gets_its_correction(rows, expected):
    docstring = "From top to bottom:\n\n" + "".join(f"    {row}  text\n" for row in rows)
    imports = import_graph.siblings({"p.a": {"p.b.x"}, "p.b.y": {"p.c"}})["p"]
    assert list(corrections(docstring, {"__main__", "a", "b", "c"}, imports)) == expected


def test_a_package_with_one_part_needs_no_table():
    assert list(corrections("X.", {"__main__", "a"}, {})) == []

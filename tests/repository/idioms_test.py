"""No code multiplies by a Boolean, or repeats a small job that has one implementation."""

import ast
import re
from pathlib import Path
from typing import NamedTuple

import pytest

ROOT = Path("source-tree") if Path("source-tree").is_dir() else Path(__file__).resolve().parents[2]
BOOLEAN_NAME = re.compile(
    r"bool|any|all|isinstance|exists|(starts|ends)with|_?(is|has|had|may|can)_\w+"
)


class SharedJob(NamedTuple):
    owner: str
    pattern: str
    """Matches the usual way to write the job by hand, of which `example` is one."""
    example: str
    exceptions: tuple[str, ...] = ()


JOBS = {
    "hide secrets": SharedJob(
        "services/lib/text/redaction.py", r"\(\?<=:?//\).*@", 're.sub("(?<=://)[^/]*@", "", url)'
    ),
    "parse sizes": SharedJob(
        "services/lib/text/sizes.py", r'"[ bB]?(kmg|KMG)\w*"\.index', '1024 ** " KMG".index(unit)'
    ),
    "print sizes": SharedJob(
        "services/lib/text/sizes.py",
        r" (/+ 1e6|/+ 1_000_000|>> 20)[^{}\n]*\} Mi?B",
        'f"{size / 1e6:.1f} MB"',
    ),
    "printable text": SharedJob(
        "services/lib/text/controls.py",
        r"\.join\((filter\(str\.isprintable|(c|char|character) .*isprintable)",
        '"".join(char for char in text if char.isprintable())',
    ),
    "plurals": SharedJob(
        "services/lib/text/plural.py",
        r"""['"](s['"] if .* 1 else ['"]{2}| if .* 1 else ['"]s['"])""",
        '"s" if count > 1 else ""',
    ),
    "tables": SharedJob(
        "services/lib/cli/table.py",
        r":[<>]\{width\}",
        'f"{name:<{width}}"',
        # click lays out the list of commands, and etcdctl draws boxes as the original does.
        ("cli/app.py", "services/etcd/ctl/output/table.py"),
    ),
    "systemctl": SharedJob(
        "services/lib/systemd/systemctl.py",
        r'[(\[]"systemctl", ',
        'run(["systemctl", "start", unit])',
        # This script runs under older releases, without this release's library.
        ("services/update/locksmith/downgrade_script.py",),
    ),
    "HTML": SharedJob(
        "release/publishing/frame.py",
        r"<(li|td|dd|h[1-3])>\{",
        'f"<li>{escape(name)}</li>"',
    ),
}


@pytest.fixture(scope="module")
def sources():
    found = {
        path.relative_to(ROOT).as_posix(): path.read_text("utf-8")
        for top in ("cli", "release", "services", "tests", "tools")
        for path in (ROOT / top).rglob("*.py")
    }
    assert len(found) > 1000
    return found


def name_of(node):
    return getattr(node, "id", "") or getattr(node, "attr", "") or getattr(node, "arg", "")


def is_boolean(node, known=()):
    match node:
        case ast.Compare() | ast.UnaryOp(op=ast.Not()) | ast.Constant(value=bool()):
            return True
        case ast.BoolOp(values=values):
            return all(is_boolean(value, known) for value in values)
        case ast.Call(func=function):
            return is_boolean(function, known)
    return name_of(node) in known or bool(BOOLEAN_NAME.fullmatch(name_of(node)))


def boolean_names(nodes):
    """Return the names that a file declares or assigns only as Booleans."""
    names = {True: set(), False: set()}
    for node in nodes:
        match node:
            case ast.arg(annotation=kind):
                names[name_of(kind) == "bool"].add(node.arg)
            case ast.AnnAssign(target=target, annotation=kind):
                names[name_of(kind) == "bool"].add(name_of(target))
            case ast.Assign(targets=[target], value=value):
                names[is_boolean(value)].add(name_of(target))
    return names[True] - names[False] - {""}


def boolean_multiplications(text):
    """Return the numbers of the lines that multiply by a Boolean."""
    nodes = list(ast.walk(ast.parse(text)))
    known = boolean_names(nodes)
    return [
        node.lineno
        for node in nodes
        if isinstance(getattr(node, "op", None), ast.Mult)
        and any(is_boolean(operand, known) for operand in ast.iter_child_nodes(node))
    ]


@pytest.mark.parametrize(
    "text",
    [
        "a * bool(b)",
        "(a > 1) * b",
        "a * (not b)",
        "a *= b.is_open",
        "b = c in d; a * b",
        "def f(a, b: bool): a * b",
    ],
)
def test_a_multiplication_by_a_boolean_is_recognised(text):
    assert boolean_multiplications(text) == [1]


def test_nothing_is_multiplied_by_a_boolean(sources):
    found = [
        f"{path}:{line}"
        for path, text in sources.items()
        if re.search(r" \*=? [(a-z_]|[a-z)] \* ", text)  # Parsing every file would be slow.
        for line in boolean_multiplications(text)
    ]
    assert not found, f"write a condition instead: {found}"


@pytest.mark.parametrize("name", JOBS)
def test_a_shared_job_has_no_copy(sources, name):
    job = JOBS[name]
    assert re.search(job.pattern, job.example)
    allowed = {job.owner, *job.exceptions}
    assert allowed <= sources.keys()
    copies = [
        path
        for path, text in sources.items()
        if not re.search(r"^tests/|_test\.py|testkit|conftest", path)
        and path not in allowed
        and re.search(job.pattern, text)
    ]
    assert not copies, f"use {job.owner} in {copies}"

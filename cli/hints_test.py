"""Collects every suggested `./strake` command from the sources and runs it."""

import ast
import re
import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from cli.command_table import COMMANDS
from cli.hints import propagate_options, resolve_command, suggest, with_caller_options
from cli.testkit import call, small_tree, stub_slow_operations
from release.assurance.audit import testkit as audit_kit
from release.workflows.cut.testkit import FakeTree
from services.lib.errors import StrakeError
from tools.buildsystem import doctor

ROOT = Path(__file__).resolve().parents[1]
PACKAGES = ("cli", "release", "services", "tests", "tools")

EXAMPLES = {
    "--brand": "acme",
    "--channel": "beta",
    "--key": "root-1",
    "--name": "acme",
    "--retire": "KEY",
    "--served": "PLACE",
    "add-channel": "lts2027",
    "publish-advisories": "alpha",
    "check": "acme",
    "copy": "PLACE",
    "cut": "alpha",
    "hotfix": "alpha",
    "lock": "acme",
    "migrate-notes": "acme",
    "new": "acme",
    "qualify": "324.0.0",
    "reproduce": "324.0.0",
    "rotate": "--replace KEY",
    "rules": "beta",
    "secure-boot": "acme",
    "sources": "324.0.0 DIRECTORY",
}
"""Example values for the variable parts of commands, by the word that precedes them."""

_FIELD = "{}"
"""Represents an f-string field in a collected string."""
_VARIABLE = re.compile(r"(\S+) (\{\}|BRAND|NAME)(?= |$)")
_METAVAR = re.compile(r" [A-Z]{2,}\b")
"""A value that only the user knows, such as FILE. Such a command is parsed but not run."""
_COMMAND_IN_TEXT = re.compile(rf"\./strake (?:{'|'.join(COMMANDS)})\b")

Assignments = Mapping[str, list[ast.expr]]


class Sources:
    """A static analysis of the strings that modules pass to calls."""

    def __init__(self, modules: Mapping[str, str]) -> None:
        self._trees = {path: ast.parse(text) for path, text in modules.items()}
        top_level = [node for tree in self._trees.values() for node in tree.body]
        assigned = _assignments(top_level)
        self._constants = {name: assigned[name] for name in assigned if name.isupper()}
        self._classes = [node for node in top_level if isinstance(node, ast.ClassDef)]

    def commands(self) -> dict[str, str]:
        """Return every `./strake` command in a `command=` argument, with its location."""
        return {
            text: location
            for location, node, scope in self._calls()
            for keyword in node.keywords
            if keyword.arg == "command"
            for text in self._strings(keyword.value, scope)
            if text.startswith("./strake ")
        }

    def commands_in_error_text(self) -> list[str]:
        """Return every error message or hint that contains a `./strake` command."""
        errors = self._error_classes()
        base_calls = {
            node for each in self._classes if each.name in errors for node in ast.walk(each)
        }
        found = []
        for location, node, scope in self._calls():
            name = _name(node.func)
            if name in errors or (name == "__init__" and node in base_calls):
                arguments = [*node.args, *(k.value for k in node.keywords if k.arg != "command")]
                texts = (text for each in arguments for text in self._strings(each, scope))
                found += [f"{location}: {text}" for text in texts if _COMMAND_IN_TEXT.search(text)]
        return found

    def _error_classes(self) -> set[str]:
        names = {"StrakeError"}
        while True:
            derived = {each.name for each in self._classes if names & set(map(_name, each.bases))}
            if derived <= names:
                return names
            names |= derived

    def _calls(self) -> Iterator[tuple[str, ast.Call, Assignments]]:
        """Yield each call with its location and the assignments that are visible to it."""
        for path, tree in self._trees.items():
            module_scope = _assignments(tree.body)
            for statement in tree.body:
                nodes = list(ast.walk(statement))
                scope = {**module_scope, **_assignments(nodes)}
                for node in nodes:
                    if isinstance(node, ast.Call):
                        yield f"{path}:{node.lineno}", node, scope

    def _strings(self, node: ast.expr, scope: Assignments) -> list[str]:
        """Return the strings that an expression can evaluate to, as far as they are known."""
        match node:
            case ast.Constant(value=str(text)):
                return [text]
            case ast.JoinedStr(values=parts):
                return self._concatenations(parts, scope)
            case ast.BinOp(left=left, op=ast.Add(), right=right):
                return self._concatenations([left, right], scope)
            case ast.FormattedValue(value=value) if _name(value).isupper():
                return self._strings(value, scope)
            case ast.IfExp(body=body, orelse=orelse):
                return self._strings(body, scope) + self._strings(orelse, scope)
            case ast.BoolOp(values=values) | ast.Tuple(elts=values):
                return [text for value in values for text in self._strings(value, scope)]
            case ast.Starred(value=value):
                return self._strings(value, scope)
            case ast.Name(id=name) if name in scope:
                outer = {**scope, name: []}  # A variable may be defined in terms of itself.
                return [text for value in scope[name] for text in self._strings(value, outer)]
            case ast.Name(id=name) | ast.Attribute(attr=name):  # an imported constant
                values = self._constants.get(name, [])
                literals = (each for each in values if isinstance(each, ast.Constant | ast.Tuple))
                return [text for value in literals for text in self._strings(value, {name: []})]
        return []

    def _concatenations(self, parts: list[ast.expr], scope: Assignments) -> list[str]:
        texts = [""]
        for part in parts:
            texts = [a + b for a in texts for b in self._strings(part, scope) or [_FIELD]]
        return texts


def _name(node: ast.expr) -> str:
    return getattr(node, "id", None) or getattr(node, "attr", "")


def _assignments(nodes: list[ast.stmt] | list[ast.AST]) -> Assignments:
    found = defaultdict(list)
    for node in nodes:
        match node:
            case ast.Assign(targets=[ast.Tuple(elts=targets)], value=ast.Tuple(elts=values)):
                for target, value in zip(targets, values, strict=False):
                    found[_name(target)].append(value)
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.AnnAssign(target=ast.Name(id=name), value=ast.expr() as value)
            ):
                found[name].append(value)
    return dict(found)


def _with_examples(command: str) -> str:
    command = command.replace("promote {} {} {}", "promote 324.0.0 alpha beta")
    command = command.replace("promote {} {}", "promote 324.0.0 beta")
    command = command.replace("rollout {} {} {}", "rollout {} {} 100")
    command = command.replace("rollout {} {}", "rollout 324.0.0 alpha")
    return _VARIABLE.sub(lambda found: f"{found[1]} {EXAMPLES.get(found[1], found[2])}", command)


SOURCES = Sources(
    {
        str(path.relative_to(ROOT)): path.read_text("utf-8")
        for package in PACKAGES
        for path in sorted((ROOT / package).rglob("*.py"))
        if not path.name.endswith(("_test.py", "testkit.py", "conftest.py"))
    }
)
SUGGESTED = {_with_examples(command): where for command, where in SOURCES.commands().items()}
RUNNABLE = sorted(command for command in SUGGESTED if not _METAVAR.search(command))

_SAMPLE = """
RELOCK = "./strake lock"
OLD_HINT = "run ./strake lock"

class Failed(StrakeError):
    def __init__(self):
        super().__init__("unsigned", "./strake cut signs it")

def check(name):
    hint = f"see ./strake brand check {name}"
    Failed("a", command="./strake channels")
    Failed("b", command=f"./strake brand lock {name}")
    Failed("c", command=RELOCK)
    Failed("d", OLD_HINT, command="git status")
    Failed("e", hint=hint)
    Failed("f", "run ./strake from a clone")
    print("./strake boot")
"""


def test_strings_f_strings_and_constants_are_collected() -> None:
    assert list(Sources({"sample.py": _SAMPLE}).commands()) == [
        "./strake channels",
        "./strake brand lock {}",
        "./strake lock",
    ]
    assert {"./strake cut alpha", "./strake channels", "./strake verify"} <= set(RUNNABLE)


def test_commands_in_error_text_are_detected() -> None:
    assert Sources({"sample.py": _SAMPLE}).commands_in_error_text() == [
        "sample.py:7: ./strake cut signs it",
        "sample.py:14: run ./strake lock",
        "sample.py:15: see ./strake brand check {}",
    ]


@pytest.mark.costly
def test_no_error_has_a_command_in_its_message_or_hint() -> None:
    assert SOURCES.commands_in_error_text() == [], "pass these commands as command="


@pytest.mark.parametrize("command", sorted(SUGGESTED.keys() - RUNNABLE), ids=lambda text: text[9:])
def test_commands_with_metavars_parse(command: str) -> None:
    subcommand, args = resolve_command(shlex.split(command)[1:])
    assert subcommand is not None, SUGGESTED[command]
    subcommand.make_context(command, args)


@pytest.fixture(scope="module")
def published(
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[tuple[FakeTree, dict[str, object]]]:
    """Yield a tree with two brands, and the options for its non-default repository and keys."""
    directory = tmp_path_factory.mktemp("hints")
    options: dict[str, object] = {
        "repository": directory / "our releases",
        "keys": directory / "keys",
    }
    with pytest.MonkeyPatch.context() as monkeypatch:
        tree = small_tree(directory, monkeypatch)
        stub_slow_operations(monkeypatch)
        local = audit_kit.open_feeds(directory / "feeds", audit_kit.tracker())
        monkeypatch.setattr("release.assurance.audit.feeds.load", lambda *_: local)
        # The fake build writes no real SBOMs.
        monkeypatch.setattr("release.assurance.audit.contents.of_published", lambda *_: ())
        assert call("brand", "new", "acme").exception is None
        tree.git("add", "-A")
        tree.git("commit", "-q", "-m", "Add Acme")
        (tree.root / "dist/os.brands.acme/image").mkdir(parents=True)
        flags = [f"--{name}={path}" for name, path in options.items()]
        result = call("cut", "alpha", "--version", "324.0.0", *flags)
        assert result.exception is None, result.output
        yield tree, options


def _with_a_gate(directory: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, object]:
    """Return the options for a repository with a gate and a qualified release."""
    small_tree(directory, monkeypatch).take_own_key()
    options: dict[str, object] = {
        "repository": directory / "our releases",
        "keys": directory / "keys",
    }
    for words in (
        "keys gate --checks short",
        "keys sign --all",
        "cut alpha --version 324.0.0",
        "qualify 324.0.0",
    ):
        result = call(*shlex.split(with_caller_options(f"./strake {words}", options))[1:])
        assert result.exit_code == 0, (words, result.output, result.exception)
    return options


@pytest.mark.costly
@pytest.mark.parametrize("command", RUNNABLE, ids=lambda text: text[9:])
def test_every_suggested_command_runs(
    command: str,
    published: tuple[FakeTree, dict[str, object]],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    tree, options = published
    tree.git("add", "-A")
    tree.git("commit", "-q", "--allow-empty", "-m", "Commit the previous command's changes")
    assert _FIELD not in command, f"add an example value to EXAMPLES for {SUGGESTED[command]}"
    if "keys init" in command:
        options = {**options, "keys": tmp_path / "new"}
    if command.startswith(("./strake qualify", "./strake promote")):
        options = _with_a_gate(tmp_path, monkeypatch)
    if command.startswith(("./strake keys add-channel", "./strake hotfix")):
        options = _with_a_gate(tmp_path, monkeypatch)
        line = FakeTree(tmp_path / "tree")
        with (line.brand.directory / "brand.toml").open("a") as file:
            file.write('\n[channels.lts2027]\nurl = "https://example.org"\n')
        line.git("commit", "-q", "-a", "-m", "Define a channel")
        if command.startswith("./strake hotfix stable"):
            promote = with_caller_options("./strake promote 324.0.0 alpha stable", options)
            assert call(*shlex.split(promote)[1:], "--waive=all", "--why=x").exit_code == 0
    if command == "./strake repository restore":
        options = _with_a_gate(tmp_path, monkeypatch)
        for step in (
            command,
            "./strake keys rotate --replace online-1",
            "./strake keys sign --all",
        ):
            call(*shlex.split(with_caller_options(step, options))[1:])
    if command == "./strake repository copy":
        options = _with_a_gate(tmp_path, monkeypatch)
        configure = f"./strake repository configure --served {tmp_path / 'served'}"
        assert call(*shlex.split(with_caller_options(configure, options))[1:]).exit_code == 0
    if command == "./strake doctor":  # Its other checks need the network and a whole clone.
        monkeypatch.setattr("cli.commands.development.doctor.CHECKS", {"git": doctor.git})
    if command == "./strake repository probe":
        monkeypatch.setattr("release.repository.public.check", lambda *_: 0)
        command += " --public-url http://127.0.0.1:1"
    if command.startswith("./strake brand new"):  # The example's brand exists already.
        command = command.replace("acme", "other")
    if command.startswith(("./strake base", "./strake product new")):
        assert call("product", "new", str(tmp_path / "other")).exception is None
        monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path / "other"))
    result = call(*shlex.split(with_caller_options(command, options))[1:])
    assert result.exit_code == 0, (SUGGESTED[command], result.output, result.exception)
    assert "our releases" in with_caller_options("./strake channels", options)


_ACME = {"repository": Path("/srv/our repo"), "keys": None, "brand": "acme"}


@pytest.mark.parametrize(
    ("command", "options", "expected"),
    [
        ("./strake channels", {}, "./strake channels"),
        ("./strake channels", _ACME, "./strake channels --repository '/srv/our repo' --brand acme"),
        (
            "./strake cut alpha",
            {"repository": None, "keys": Path("/k"), "brand": "strake"},
            "./strake cut alpha --keys /k",
        ),
        (
            "./strake keys rotate --renew",
            {"keys": Path("/k")},
            "./strake keys rotate --renew --keys /k",
        ),
        ("./strake keys sign", {"directory": Path("/k")}, "./strake keys sign --keys /k"),
        ("./strake keys init", {}, "./strake keys init --generate"),
        (
            "./strake keys init --keys /k --generate",
            {"keys": Path("/other")},
            "./strake keys init --keys /k --generate",
        ),
        (
            "./strake channels",
            {"location": "https://example.org", "brand": "acme"},
            "./strake verify --repository https://example.org --brand acme",
        ),
        ("./strake brand check acme", _ACME, "./strake brand check acme"),
        ("./strake lock", _ACME, "./strake lock"),
        ("./strake verify Anna's", _ACME, "./strake verify Anna's"),
        ("git status", _ACME, "git status"),
        ("", _ACME, ""),
    ],
)
def test_commands_inherit_the_callers_options(
    command: str, options: dict[str, object], expected: str
) -> None:
    assert with_caller_options(command, options) == expected


def test_options_are_added_to_the_command_of_an_error_only() -> None:
    @propagate_options
    def fail(brand: str) -> None:
        raise StrakeError("it failed", "./strake refresh is daily", command="./strake channels")

    with pytest.raises(StrakeError) as raised:
        fail(brand="acme")
    assert raised.value.hint == "./strake refresh is daily: ./strake channels --brand acme"


def test_suggest_prints_the_command_with_the_callers_options() -> None:
    @click.command()
    @click.option("--brand")
    def example(brand: str) -> None:
        suggest("verify it", command="./strake verify")

    result = CliRunner().invoke(example, ["--brand", "acme"])
    assert result.output == "verify it: ./strake verify --brand acme\n"


def test_paths_are_relative_to_the_callers_directory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STRAKE_CALLER_DIR", "/srv")
    command = with_caller_options("./strake refresh", {"repository": Path("/srv/repository")})
    assert command == "./strake refresh --repository repository"

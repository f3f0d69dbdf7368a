import pytest
import yaml

from services.lib.text import yamltext
from services.lib.text.yamltext import Mapping, Scalar, Sequence, YamlError, parse


@pytest.fixture(autouse=True, params=["libyaml", "python"])
def _loader(request, monkeypatch):
    if request.param == "python":
        monkeypatch.setattr(yamltext, "_Loader", yaml.BaseLoader)


def plain(node):
    """Convert a node to plain Python values."""
    if isinstance(node, Scalar):
        return node.text
    if isinstance(node, Sequence):
        return [plain(item) for item in node.items]
    return {entry.key: plain(entry.value) for entry in node.entries}


def test_scalars_are_not_resolved():
    text = "a: off\nb: 0644\nc: 1.10\nd: 2001-01-01\ne: yes\nf: |\n  x\n  y\ng: 'off'\n"
    assert plain(parse(text).root) == {
        "a": "off",
        "b": "0644",
        "c": "1.10",
        "d": "2001-01-01",
        "e": "yes",
        "f": "x\ny\n",
        "g": "off",
    }


def test_null_and_quoted_scalars_are_distinguished():
    root = parse("a:\nb: ~\nc: ''\nd: 'off'\ne: off\nf: !!str ''").root
    assert [entry.value.null for entry in root.entries] == [True, True, False, False, False, False]
    assert [entry.value.plain for entry in root.entries][3:5] == [False, True]


def test_lines():
    root = parse("#cloud-config\n---\na:\n  - x\n  -\n    k: 1\n\nb: |\n  t\n").root
    a, b = root.entries
    assert (root.line, a.line, b.line) == (3, 3, 8)
    assert [item.line for item in a.value.items] == [4, 6]
    assert a.value.items[1].entries[0].line == 6


def test_binary():
    root = parse("a: !!binary |\n  H4sI\n  AAAA\nb: text ä").root
    assert root.get("a").content == b"\x1f\x8b\x08\x00\x00\x00"
    assert root.get("b").content == "text ä".encode()


def test_duplicate_key():
    root = parse("a: 1\nb: 2\na: 3").root
    assert root.get("a").text == "3" and root.get("c") is None
    assert [(new.line, old.line) for new, old in root.duplicates()] == [(3, 1)]


def test_anchors_and_merges():
    text = """
base: &base {x: 1, y: 2}
more: &more {y: 3, z: 4}
one:
  <<: *base
  y: 5
two:
  y: 6
  <<: [*base, *more]
  w: 7
list: [*base]
"""
    root = plain(parse(text).root)
    assert root["one"] == {"x": "1", "y": "5"}
    assert root["two"] == {"y": "6", "x": "1", "z": "4", "w": "7"}
    assert list(root["two"]) == ["y", "x", "z", "w"]
    assert root["list"] == [root["base"]]


@pytest.mark.parametrize("text", ["", "\n", "# only a comment\n", "---\n", "~"])
def test_empty_input(text):
    assert parse(text).root.null


def test_second_document_is_reported():
    document = parse("a: 1\n---\nb: 2\n")
    assert plain(document.root) == {"a": "1"} and document.next_line == 2
    assert parse("---\na: 1\n...\n").next_line == 0


@pytest.mark.parametrize(
    ("text", "line", "message", "hint"),
    [
        ("\t", 1, "found character that cannot start any token", "a tab: indent"),
        (
            "a:\n\t- b",
            2,
            "found character that cannot start any token",
            "a tab: indent",
        ),
        (
            "a:\n -\tb: 1",
            2,
            "found character that cannot start any token",
            "a tab: indent",
        ),
        ("a:\na", 2, "could not find expected ':'", ""),
        ("#hello\na:\na", 3, "could not find expected ':'", ""),
        ("a:\nword\nb: 1\nc: 2", 2, "could not find expected ':'", ""),
        ("a: 1\nb: %%KEY%%", 2, "found character that cannot start any token", "%%KEY%% was not"),
        ("a: 1\nb: @x", 2, "found character that cannot start any token", "needs quotes"),
        ("a: {{ name }}", 1, "invalid map key", "a template placeholder"),
        ("a: 1\nb: *x", 2, "Unknown anchor 'x' referenced", "quote"),
        ("a: &x\n  b: *x", 2, "anchor 'x' value contains itself", ""),
        ("a: 1\n<<: 2", 2, "map merge requires map or sequence of maps as the value", "want"),
        ("a: !!binary '%'", 1, "!!binary value contains invalid base64 data", ""),
        ("a: 1\nb: x\x01y", 2, "control characters are not allowed", "remove U+0001"),
    ],
)
def test_errors(text, line, message, hint):
    with pytest.raises(YamlError) as caught:
        parse(text)
    error = caught.value
    assert (error.line, error.message) == (line, message)
    assert hint in error.hint and bool(hint) == bool(error.hint)


def test_limits():
    deep = yamltext.MAX_DEPTH
    assert isinstance(parse("[" * deep + "]" * deep).root, Sequence)
    for text in ("[" * (deep + 1) + "]" * (deep + 1), "[" * 200_000):
        with pytest.raises(YamlError, match="nested deeper|maximum nesting depth"):
            parse(text)
    laughs = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n" + "".join(
        f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]\n" for n in range(1, 12)
    )
    with pytest.raises(YamlError, match="more than 100000 values") as caught:
        parse(laughs)
    assert caught.value.line == 6


def test_as_written_keeps_merge_keys_tags_and_every_document():
    text = "a: &a {b:}\n<<: *a\nc: !reset []\n---\nd: !!binary x"
    first, second = yamltext.parse_as_written(text, yamltext.Limits(), source="file")
    assert plain(first) == {"a": {"b": ""}, "<<": {"b": ""}, "c": []}
    assert first.get("c") == Sequence(3, (), tag="!reset", source="file")
    assert plain(second) == {"d": "x"}


def test_aliases_of_a_long_text_are_limited():
    with pytest.raises(YamlError, match="expand to more than 64 MiB"):
        parse(f"- &a {'x' * (1 << 20)}\n" + "- *a\n" * 65)


def test_json_is_yaml():
    assert isinstance(parse('{"a": [1, "x"]}').root, Mapping)

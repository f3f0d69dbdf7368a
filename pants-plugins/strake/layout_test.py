from __future__ import annotations

import json

import pytest

from strake.layout import (
    LayoutError,
    PackageSet,
    failure_message,
    input_path,
    merged_inputs,
    missing_outputs,
    package_set,
    pins,
    python_version,
    source_inputs,
    spec,
    union,
)

LOCK = json.dumps(
    {
        "epoch": 1750000000,
        "packages": [
            {"name": "make", "sha256": "aa", "sets": ["kbuild"]},
            {"name": "bash", "sha256": "bb", "sets": ["image", "kbuild"]},
            {"name": "vim", "sha256": "cc", "sets": ["image"]},
        ],
    }
)


def test_a_set_contains_its_packages_sorted_by_name() -> None:
    cut = package_set(LOCK, "kbuild", "os/x.lock")
    assert (cut.epoch, cut.lock) == (1750000000, "os/x.lock")
    assert cut.path == "packages/kbuild.json"
    assert json.loads(cut.text) == [
        {"name": "bash", "sha256": "bb", "sets": ["kbuild"]},
        {"name": "make", "sha256": "aa", "sets": ["kbuild"]},
    ]


def test_a_set_is_independent_of_other_sets() -> None:
    lock = json.loads(LOCK)
    lock["packages"][2]["sha256"] = "dd"
    lock["packages"][1]["sets"].append("vm")
    assert package_set(json.dumps(lock), "kbuild", "x") == package_set(LOCK, "kbuild", "x")


@pytest.mark.parametrize(
    ("lock", "message"),
    [
        pytest.param("{", "os/x.lock is not usable", id="not JSON"),
        pytest.param('{"packages": []}', "not usable", id="no epoch"),
        pytest.param(LOCK, "os/x.lock has no set 'vm'", id="unknown set"),
    ],
)
def test_an_unusable_lock_gives_an_error_and_a_hint(lock: str, message: str) -> None:
    with pytest.raises(LayoutError, match=message) as caught:
        package_set(lock, "vm", "os/x.lock")
    _, hint = str(caught.value).splitlines()
    option = " --keep-versions" if "has no set" in message else ""
    assert hint.startswith("hint: ") and hint.endswith(f"regenerate it: ./strake lock{option}")


@pytest.mark.parametrize(
    ("directory", "files", "names"),
    [
        pytest.param("os/k", ["os/k/a/1", "os/k/a/b/2"], ["a"], id="one directory"),
        pytest.param("os/k", ["os/k/x.toml", "os/k/a/1"], ["a", "x.toml"], id="file beside it"),
        pytest.param("", ["x"], ["x"], id="root of the repository"),
        pytest.param("os/k", [], [], id="none"),
    ],
)
def test_sources_are_named_by_the_first_part_of_their_path(
    directory: str, files: list[str], names: list[str]
) -> None:
    assert list(source_inputs(directory, files)) == names


def test_duplicate_input_names_are_rejected() -> None:
    assert merged_inputs([{"a": "a"}, {"b": "b/x"}], "os/k:k") == {"a": "a", "b": "b/x"}
    with pytest.raises(LayoutError, match="os/k:k has two inputs named 'a'"):
        merged_inputs([{"a": "a"}, {"a": "b"}], "os/k:k")


def test_spec_has_only_relative_paths_and_the_newest_date() -> None:
    text = spec(
        name="os/k:k",
        program="tools.k.step",
        tools=PackageSet("kbuild", "[]", 5, "x"),
        debs=[PackageSet("source", "[]", 7, "x")],
        inputs={"conf": "conf", "one": "one/file"},
        params='{"n": [1, null]}',
    )
    assert json.loads(text) == {
        "name": "os/k:k",
        "program": "tools.k.step",
        "packages": {"tools": "packages/kbuild.json", "debs": ["packages/source.json"]},
        "inputs": {"conf": "in/conf", "one": "in/one/file"},
        "params": {"n": [1, None]},
        "epoch": 7,
        "out": "out",
    }


def test_missing_outputs_are_named() -> None:
    assert missing_outputs(["b", "a"], ["c", "a"]) == ("b",)


@pytest.mark.parametrize(
    ("stderr", "message"),
    [
        pytest.param("noise\nerror: no disk\nhint: make room\n", "error: no disk\nhint: make room"),
        pytest.param(
            "error: 2 problems:\n  a\n  b\nhint: fix them\n",
            "error: 2 problems:\n  a\n  b\nhint: fix them",
        ),
        pytest.param("Killed\n", "error: os/k:k exited with status 9\nhello\nKilled"),
    ],
    ids=["error and hint", "multi-line error", "tail of the output"],
)
def test_failure_message_uses_the_steps_output(stderr: str, message: str) -> None:
    assert failure_message("os/k:k", "hello\n", stderr, 9) == message


def test_failure_message_uses_repository_paths() -> None:
    path_map = {"/in/brand": "os/brands/x", "packages/vm.json": "os/x.lock"}
    stderr = "error: /in/brand/a.toml and /in/brands\nhint: packages/vm.json: /in/brand\n"
    assert failure_message("os/k:k", "", stderr, 1, path_map) == (
        "error: os/brands/x/a.toml and /in/brands\nhint: os/x.lock: os/brands/x"
    )


@pytest.mark.parametrize(
    ("files", "single", "path"),
    [
        (["layout.toml"], True, "x/layout.toml"),
        (["a", "keys/b"], False, "x"),
        (["x/a", "x/b/c"], False, "x/x"),
        (["x/a", "b"], False, "x"),
        (["xy/a"], False, "x"),
        ([], False, "x"),
    ],
    ids=[
        "file",
        "files",
        "directory named after the target",
        "files outside it",
        "longer name",
        "none",
    ],
)
def test_input_of_files(files: list[str], single: bool, path: str) -> None:
    assert input_path("x", files, single) == path


def test_python_version_comes_from_the_interpreter_package() -> None:
    names = ("libpython3.9", "python3-minimal", "python3.13-minimal")
    lock = json.dumps({"epoch": 1, "packages": [{"name": name, "sets": ["a"]} for name in names]})
    assert python_version(package_set(lock, "a", "x.lock")) == "3.13"
    with pytest.raises(LayoutError, match="has no Python"):
        python_version(package_set(LOCK, "kbuild", "x.lock"))


def test_a_further_set_of_tools_adds_packages_but_replaces_none():
    base = package_set(LOCK, "kbuild", "packages.lock")
    rows = [{"name": name, "sha256": "dd", "sets": ["own"]} for name in ("make", "file")]
    own = package_set(json.dumps({"epoch": 1760000000, "packages": rows}), "own", "own.lock")
    both = union([base, own])
    hashes = [(each["name"], each["sha256"]) for each in json.loads(both.text)]
    assert hashes == [("bash", "bb"), ("file", "dd"), ("make", "aa")]
    assert both.epoch == own.epoch
    assert both.path not in (base.path, own.path)
    assert union([base]) == base


def test_pins_keep_all_hashes_of_the_named_packages():
    one, two = "a==1 \\\n    --hash=sha256:1 \\\n    --hash=sha256:2\n", "b==2 \\\n    --hash=3\n"
    assert pins(one + two, ["a"]) == one
    assert pins(one + two, ["b"]) == two
    with pytest.raises(LayoutError, match="no package 'c'"):
        pins(one + two, ["c"])

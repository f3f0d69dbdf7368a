"""Tests of the shell bootstrap code in ./strake, ./pants and build-support/setup.sh."""

import os
import pwd
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Mapping
from pathlib import Path

import pytest

from tools.sandbox import hints

ROOT = Path(__file__).resolve().parents[2]
SETUP = ROOT / "build-support" / "setup.sh"


def run(*words: str | Path, env: Mapping[str, str], cwd: Path) -> tuple[int, str, str]:
    done = subprocess.run(
        words, env={"PATH": os.environ["PATH"], **env}, cwd=cwd, capture_output=True, text=True
    )
    return done.returncode, done.stdout, done.stderr


@pytest.mark.parametrize(
    ("env", "expected"),
    [
        ({"XDG_CACHE_HOME": "{}/x"}, "{}/x/strake"),
        ({"HOME": "{}/h"}, "{}/h/.cache/strake"),
        ({"HOME": "{}/h é", "XDG_CACHE_HOME": "here"}, "{}/h é/.cache/strake"),
    ],
    ids=["xdg", "home", "xdg-relative"],
)
def test_cache_dir(env: dict[str, str], expected: str, tmp_path: Path) -> None:
    given = {name: value.format(tmp_path) for name, value in env.items()}
    words = ("bash", "-c", 'source "$0"; cache_dir', SETUP)
    place = expected.format(tmp_path)
    assert run(*words, env=given, cwd=tmp_path) == (0, f"{place}\n", "")
    assert Path(place).is_dir()


@pytest.mark.parametrize(
    ("env", "kept"),
    [
        ({"PYTHONHOME": "/x", "PYTHONPATH": "/x", "PYTHONWARNINGS": "error"}, []),
        ({"PIP_TARGET": "/x", "PIP_NO_BINARY": ":all:", "PIP_INDEX_URL": "i"}, ["PIP_INDEX_URL"]),
        ({"PEX_ROOT": "/x", "PEX_PYTHON": "/x", "VIRTUAL_ENV": "/x"}, []),
        ({"PANTS_VERSION": "1", "PANTS_LEVEL": "debug"}, ["PANTS_LEVEL"]),
        ({"SCIE": "/x/pants", "SCIE_ARGV0": "pants"}, []),
        ({"GIT_DIR": "/x", "GIT_INDEX_FILE": "x", "GIT_AUTHOR_NAME": "A"}, ["GIT_AUTHOR_NAME"]),
        ({"LD_LIBRARY_PATH": "/x", "http_proxy": "p"}, ["LD_LIBRARY_PATH", "http_proxy"]),
    ],
    ids=["python", "pip", "pex", "pants", "launcher", "git", "others"],
)
def test_unrelated_variables_are_unset(
    env: dict[str, str], kept: list[str], tmp_path: Path
) -> None:
    words = ("bash", "-c", 'source "$0"; clean_environment; /usr/bin/env', SETUP)
    status, output, _ = run(*words, env={"HOME": str(tmp_path), "LC_ALL": "C", **env}, cwd=tmp_path)
    left = dict(line.split("=", 1) for line in output.splitlines())
    assert (status, left["HOME"], left["LC_ALL"]) == (0, str(tmp_path), "C.UTF-8")
    assert [name for name in env if name in left] == kept


@pytest.mark.parametrize("env", [{}, {"HOME": "there"}, {"HOME": ""}], ids=str)
def test_without_a_home(env: dict[str, str], tmp_path: Path) -> None:
    words = ("bash", "-c", 'source "$0"; clean_environment; /usr/bin/env', SETUP)
    home = pwd.getpwuid(os.getuid()).pw_dir
    assert f"HOME={home}" in run(*words, env=env, cwd=tmp_path)[1].splitlines()


ODD = ["Anna's builds", 'a "b"', "$x`y`", "a:b", "100%(x)s {}", "[x]*?", "a\\b", "x" * 200]


@pytest.mark.costly
@pytest.mark.parametrize("name", ODD)
def test_unsafe_paths_are_bind_mounted(name: str, tmp_path: Path) -> None:
    clone, cache = tmp_path / name / "clone", tmp_path / name / "cache" / "strake"
    cache.mkdir(parents=True)
    (clone / "build-support").mkdir(parents=True)
    for program in ("setup.sh", "safe_paths.py"):
        shutil.copy(ROOT / "build-support" / program, clone / "build-support")
    script = (ROOT / "pants").read_text().split("\n# Sandboxed steps")[0]
    (clone / "pants").write_text(f'{script}\necho "$ROOT" >"$CACHE/made"\necho "$*" "$PWD"\n')
    (clone / "pants").chmod(0o755)
    env = {"HOME": str(tmp_path), "XDG_CACHE_HOME": str(cache.parent)}
    assert run(clone / "pants", "a b", env=env, cwd=tmp_path) == (0, f"a b {tmp_path}\n", "")
    place = (cache / "made").read_text().strip()
    assert re.fullmatch(r"/tmp/strake-\d+/\w+/clone", place)
    shutil.rmtree(Path(place).parent)


def test_an_unwritable_cache_is_reported(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    status, _, output = run(ROOT / "strake", env={"HOME": f"{tmp_path}/file"}, cwd=tmp_path)
    assert (status, output) == (
        1,
        f"error: the cache {tmp_path}/file/.cache/strake cannot be written\n"
        "hint: set XDG_CACHE_HOME to a writable directory with 20 GB free\n",
    )


STOP_STALE_DAEMON = 'source "$0"; stop_stale_daemon "$1" "$2"'


@pytest.mark.parametrize(
    ("name", "deleted", "ends"),
    [("pantsd [{}]", True, True), ("pantsd [{}]", False, False), ("other", True, False)],
    ids=["store-deleted", "store-kept", "pid-reused"],
)
def test_pantsd_is_stopped_when_its_store_is_deleted(
    name: str, deleted: bool, ends: bool, tmp_path: Path
) -> None:
    store = tmp_path / "store"
    words = ("bash", "-c", STOP_STALE_DAEMON, SETUP, tmp_path, store)
    assert run(*words, env={}, cwd=tmp_path) == (0, "", "")
    pid = tmp_path / ".pids" / "x" / "pantsd" / "pid"
    pid.parent.mkdir(parents=True)
    with subprocess.Popen([name.format(tmp_path), "60"], executable="/bin/sleep") as daemon:
        try:
            pid.write_text(str(daemon.pid))
            if deleted:
                store.rename(tmp_path / "gone")
            for _ in range(2):
                assert run(*words, env={}, cwd=tmp_path) == (0, "", "")
            assert (daemon.poll() is not None) == ends
        finally:
            daemon.kill()


@pytest.mark.parametrize(("files", "ends"), [(100, False), (101, True)])
def test_pantsd_is_stopped_after_a_large_checkout(files: int, ends: bool, tmp_path: Path) -> None:
    commit = "git -c user.name=a -c user.email=a@example.org commit -q --allow-empty -m x"
    change = f"touch $(seq {files}); git add [0-9]*; {commit}"
    pid = tmp_path / ".pids" / "x" / "pantsd" / "pid"
    pid.parent.mkdir(parents=True)
    with subprocess.Popen([f"pantsd [{tmp_path}]", "60"], executable="/bin/sleep") as daemon:
        try:
            pid.write_text(str(daemon.pid))
            for before in (f"git init -q -b main; {commit}", change):
                words = ("bash", "-euc", f"{before}; {STOP_STALE_DAEMON}", SETUP, tmp_path, "store")
                assert run(*words, env={}, cwd=tmp_path) == (0, "", "")
            assert (daemon.poll() is not None) == ends
        finally:
            daemon.kill()


@pytest.mark.costly
@pytest.mark.parametrize(
    ("env", "config", "index", "written"),
    [
        ({}, "", "", ""),
        ({}, "[global]\nfind-links = /w\n", "", ""),
        ({"PIP_INDEX_URL": "https://i/"}, "", "['https://i/']", "index-url = https://i/\n"),
        (
            {},
            "[global]\nindex-url = https://i\n[install]\nuser = yes\n",
            "['https://i']",
            "index-url = https://i\n",
        ),
        ({"PIP_CERT": "/c"}, "[global]\ncert = /d\n", "", "cert = /c\n"),
        ({"HTTPS_PROXY": "http://p", "http_proxy": "http://p"}, "", "", "proxy = http://p\n"),
        ({"all_proxy": "http://p", "PIP_PROXY": "http://q"}, "", "", "proxy = http://q\n"),
        (
            {"all_proxy": "http://p", "no_proxy": "a, .corp", "PIP_INDEX_URL": "http://i.corp:1"},
            "",
            "['http://i.corp:1']",
            "index-url = http://i.corp:1\n",
        ),
        (
            {"all_proxy": "http://p", "no_proxy": "10.0.0.0/8", "PIP_INDEX_URL": "http://10.1.1.1"},
            "",
            "['http://10.1.1.1']",
            "index-url = http://10.1.1.1\n",
        ),
    ],
    ids=[
        "none",
        "find-links-only",
        "variable",
        "file",
        "variable-first",
        "proxy",
        "own-proxy",
        "exempt-name",
        "exempt-network",
    ],
)
def test_steps_use_the_users_pip_index(
    env: dict[str, str], config: str, index: str, written: str, tmp_path: Path
) -> None:
    (tmp_path / ".config/pip").mkdir(parents=True)
    (tmp_path / ".config/pip/pip.conf").write_text(config)
    text = (ROOT / "pants").read_text()
    function = text[text.index("export_pip_settings() {") : text.index("build_pex() {")]
    script = f"""source "$0"; STORE=$HOME CACHE=$HOME ROOT=$1; {function}
    export_pip_settings; echo "${{PANTS_PYTHON_REPOS_INDEXES:-}} ${{PIP_CONFIG_FILE:-}}" """
    words = ("bash", "-euc", script, SETUP, ROOT)
    status, output, _ = run(*words, env={"HOME": str(tmp_path), **env}, cwd=tmp_path)
    made = tmp_path / "named/pex_root/pip.conf"
    place = ".cache/pex_root/pip.conf" if written else ""
    assert (status, output) == (0, f"{index} {place}\n")
    assert (made.read_text() if made.exists() else "") == (written and f"[global]\n{written}\n")


@pytest.mark.parametrize(
    ("env", "config", "trusted"),
    [
        pytest.param({}, "", "{}/etc/ssl/cert.pem", id="host bundle"),
        pytest.param({}, "client-cert = /k\n", "{}/etc/ssl/cert.pem", id="another setting"),
        pytest.param({"PIP_CERT": "/c"}, "", "/c", id="pip's variable"),
        pytest.param({"REQUESTS_CA_BUNDLE": "/r"}, "", "/r", id="the variable of requests"),
        pytest.param({}, "cert = /d\n", "", id="left to pip.conf"),
    ],
)
def test_pip_ca_bundle_selection(
    env: dict[str, str], config: str, trusted: str, tmp_path: Path
) -> None:
    (tmp_path / "etc/ssl").mkdir(parents=True)
    (tmp_path / "etc/ssl/cert.pem").touch()
    (tmp_path / "etc/pip.conf").write_text(f"[global]\n{config}")
    setup = SETUP.read_text().replace(" /etc/", ' "$HOME"/etc/')
    script = f"{setup}\nSTORE=$HOME; trust_host_certificates; printenv PIP_CERT"
    _, output, errors = run(
        "bash", "-euc", script, env={"HOME": str(tmp_path), **env}, cwd=tmp_path
    )
    assert (output.strip(), errors) == (trusted.format(tmp_path), "")


def test_another_run_does_not_turn_the_snapshot_archive_back_on(tmp_path: Path) -> None:
    text = (ROOT / "pants").read_text()
    functions = text[text.index("record_mirror() {") : text.index("build_pex()")]
    script = f'source "$0"; STORE="$1"; {functions}record_mirror; shift; "$@"; true'
    launcher = ("bash", "-euc", script, SETUP, tmp_path)
    meanwhile = ("env", "-u", "STRAKE_DEBIAN_SNAPSHOT", *launcher)
    assert run(*launcher, *meanwhile, env={"STRAKE_DEBIAN_SNAPSHOT": "off"}, cwd=tmp_path)[0] == 0
    assert '"off"' in (tmp_path / "mirror.json").read_text()
    assert run(*meanwhile, env={}, cwd=tmp_path)[0] == 0
    assert '"off"' not in (tmp_path / "mirror.json").read_text()


def test_a_missing_mirror_directory_is_reported(tmp_path: Path) -> None:
    (tmp_path / "here").mkdir()
    text = (ROOT / "pants").read_text()
    begin, end = text.index("record_mirror() {"), text.index("build_pex()")
    script = f'source "$0"; STORE="$1"; {text[begin:end]}record_mirror'
    words = ("bash", "-c", script, SETUP, tmp_path)
    status, _, output = run(*words, env={"STRAKE_MIRROR": "/no/such"}, cwd=tmp_path)
    assert status == 1
    assert output.splitlines()[0] == (
        "error: STRAKE_MIRROR is /no/such, which is neither a directory nor a URL"
    )
    assert run(*words, env={"STRAKE_MIRROR": "here"}, cwd=tmp_path)[0] == 0
    assert f'"STRAKE_MIRROR": "{tmp_path}/here"' in (tmp_path / "mirror.json").read_text()


@pytest.mark.parametrize(
    ("system", "hint"), [("linux-gnu", "coreutils"), ("darwin21", "Linux host")]
)
def test_a_host_without_the_basic_programs_is_told_what_it_needs(system, hint, tmp_path):
    script = f'OSTYPE={system}; PATH=$PWD; source "$0"'
    status, _, output = run("bash", "-c", script, SETUP, env={}, cwd=tmp_path)
    assert status == 1
    assert re.fullmatch(f"error: .*\nhint: .*{hint}.*\n", output)


@pytest.mark.parametrize(
    ("value", "expected", "error"),
    [("off", (0, "off\n"), ""), ("false", (1, ""), "is 'false'"), ("", (1, ""), "no longer read")],
)
def test_the_former_snapshot_file_is_refused_without_the_variable(value, expected, error, tmp_path):
    (tmp_path / "strake").mkdir()
    (tmp_path / "strake/debian-snapshot").write_text("off\n")
    script = 'source "$0"; export_snapshot_setting; printenv STRAKE_DEBIAN_SNAPSHOT'
    env = {"XDG_CONFIG_HOME": str(tmp_path), "STRAKE_DEBIAN_SNAPSHOT": value}
    status, output, errors = run("bash", "-euc", script, SETUP, env=env, cwd=tmp_path)
    assert (status, output) == expected
    assert error in errors


def test_python_trusts_the_bundle_of_a_host_that_is_not_debian(tmp_path):
    bundle = tmp_path / "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
    bundle.parent.mkdir(parents=True)
    bundle.touch()
    setup = SETUP.read_text().replace(" /etc/", ' "$HOME"/etc/')
    script = f"{setup}\nSTORE=$HOME; trust_host_certificates; printenv SSL_CERT_FILE"
    env = {"HOME": str(tmp_path), "PIP_CERT": "/c"}
    assert run("bash", "-euc", script, env=env, cwd=tmp_path) == (0, f"{bundle}\n", "")


PROVIDE = """source "$0"; STORE=$PWD; locked_python() { echo /bin/true; }
provide_python 15 STRAKE_PYTHON forky; readlink -f bin/python3.15; echo "$INTERPRETER_KEY" """


def test_the_locked_interpreter_is_used_unless_the_user_names_one(tmp_path):
    def provide(**env):
        return run("bash", "-euc", PROVIDE, SETUP, env=env, cwd=tmp_path)[1].split()

    locked, named = provide(), provide(STRAKE_PYTHON=sys.executable)
    assert (locked[0], named[0]) == tuple(map(os.path.realpath, ("/bin/true", sys.executable)))
    assert locked[1] != named[1]
    assert provide() == locked


@pytest.mark.parametrize(
    ("code", "reason"),
    [("del os.pidfd_open", "without os.pidfd_open"), ("sys.version_info = (3, 12)", "it is C")],
)
def test_a_named_interpreter_that_cannot_work_is_refused(code, reason, tmp_path):
    python = tmp_path / "python"
    python.write_text(
        f"#!/bin/sh\nexec {sys.executable} -c 'import os, sys; {code}; exec(sys.stdin.read())' $3\n"
    )
    python.chmod(0o755)
    env = {"STRAKE_PYTHON": str(python)}
    status, _, output = run("bash", "-euc", PROVIDE, SETUP, env=env, cwd=tmp_path)
    assert status == 1
    assert re.fullmatch(f"error: STRAKE_PYTHON is .*{reason}.*\nhint: .*\n", output)


def test_boot_checks_the_sandbox_before_it_downloads_anything(tmp_path):
    # The limit applies only inside the test's own user namespace.
    deny = 'echo 1 >/proc/sys/user/max_user_namespaces && exec unshare --map-user=1000 "$@"'
    words = ("unshare", "--map-root-user", "sh", "-c", deny, "sh", ROOT / "strake", "boot")
    status, _, output = run(*words, env={"HOME": str(tmp_path)}, cwd=tmp_path)
    error, hint = output.splitlines()
    assert (status, hint) == (1, f"hint: {hints.ALLOW_NAMESPACES}")
    assert "sandbox" in error
    assert list((tmp_path / ".cache/strake").iterdir()) == []


def test_the_official_launcher_hands_over_to_our_script():
    """These are the two conditions in scie-pants' `get_pants_process`."""
    settings = tomllib.loads((ROOT / "pants.toml").read_text())
    assert settings["DEFAULT"]["delegate_bootstrap"] is True
    assert "pants_version" not in {*settings["GLOBAL"], *settings["DEFAULT"]}


def test_the_script_names_the_locked_version_of_pants():
    (version,) = re.findall(r"readonly PANTS_VERSION=(\S+)", (ROOT / "pants").read_text())
    lock = (ROOT / "build-support/pants-requirements.lock").read_text()
    assert f"pantsbuild-pants=={version} " in lock

"""Git access: work tree status, commits, clones and release notes."""

import json
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from release.branding.brand import create
from release.contents import notes
from release.contents.artifacts import artifact_set
from release.source_tree import versions
from release.source_tree.git import GitError, WorkTree
from release.workflows.cut.testkit import FakeTree, make_tree
from services.lib.release.version import Version

LOCK = "os/packages/packages.lock"


@pytest.fixture
def tree(tmp_path: Path) -> FakeTree:
    return make_tree(tmp_path / "tree")


def commit(tree: FakeTree, message: str) -> str:
    tree.git("add", "-A")
    tree.git("commit", "-q", "--allow-empty", "-m", message)
    return tree.git("rev-parse", "HEAD")


def test_uncommitted_paths(tree: FakeTree) -> None:
    work = WorkTree(tree.root)
    assert work.uncommitted() == ()
    tree.write("new file", "")
    tree.write("release/version.toml", "x")
    tree.write("dist/ignored", "")
    assert sorted(work.uncommitted()) == ["new file", "release/version.toml"]


_SETTINGS = """
[core]
    autocrlf = true
    fileMode = false
    ignoreCase = true
    quotePath = true
    pager = false
    fsmonitor = /bin/false
    hooksPath = {hooks}
    excludesFile = {hooks}/ignore
    attributesFile = {hooks}/attributes
    abbrev = 4
[init]
    templateDir = {hooks}
[color]
    ui = always
[status]
    short = true
    showUntrackedFiles = no
[diff]
    external = /bin/false
    noprefix = true
[log]
    showSignature = true
    follow = true
    mailmap = true
[i18n]
    logOutputEncoding = ISO-8859-1
[format]
    pretty = oneline
[submodule]
    recurse = true
"""


@pytest.fixture
def settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Install a user git configuration with many unusual settings and a hook that edits files."""
    hooks = tmp_path / "hooks"
    hooks.mkdir()
    (hooks / "ignore").write_text("*.key\n")
    (hooks / "attributes").write_text("* text eol=crlf ident\n")
    (hooks / "post-checkout").write_text("#!/bin/sh\necho changed >>pants.toml\n")
    (hooks / "post-checkout").chmod(0o755)
    (tmp_path / "gitconfig").write_text(_SETTINGS.format(hooks=hooks))
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "gitconfig"))
    for name in ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_GLOB_PATHSPECS"):
        monkeypatch.setenv(name, "1")
    return tmp_path


def test_user_git_settings_do_not_affect_reads(tree: FakeTree, settings: Path) -> None:
    work = WorkTree(tree.root)
    tree.write("größe", "x")
    id_ = commit(tree, "Größe")
    assert work.uncommitted() == ()
    assert [each.subject for each in work.log("HEAD")] == ["Größe", "Begin"]
    assert [each.id for each in work.log("HEAD", Path("größe"))] == [id_]
    assert work.is_tracked(tree.root / "größe")
    clone = work.clone(work.head(), settings / "clone")
    assert clone.uncommitted() == ()
    assert notes.notes(clone, tree.brand, Version(324, 0, 0)).endswith("The first release.\n")


def _line_ends(path: Path) -> None:
    path.write_bytes(path.read_bytes().replace(b"\n", b"\r\n"))


@pytest.mark.parametrize(
    ("change", "hint"),
    [
        (lambda path: path.with_name("own.key").write_text("x"), "git add --force own.key"),
        (_line_ends, ""),
        (lambda path: path.chmod(0o755), "hides this change from git status"),
        (lambda path: path.with_name("PANTS.toml").write_text("x"), ""),
    ],
    ids=["ignored", "line ends", "mode", "case"],
)
def test_changes_hidden_by_git_settings_are_found(
    tree: FakeTree, settings: Path, change: Callable[[Path], None], hint: str
) -> None:
    work = WorkTree(tree.root)
    tree.git("config", "core.fileMode", "false")
    change(tree.root / "pants.toml")
    (found,) = work.uncommitted()
    assert hint in "".join(work.hints_for_hidden([found]).values())


@pytest.mark.parametrize("mark", ["--assume-unchanged", "--skip-worktree"])
def test_changes_to_files_marked_unchanged_are_found(tree: FakeTree, mark: str) -> None:
    tree.git("update-index", mark, "pants.toml")
    tree.write("pants.toml", "changed")
    assert tree.git("status", "--porcelain") == ""
    assert WorkTree(tree.root).uncommitted() == ("pants.toml",)


def test_dot_directories_are_ignored(tree: FakeTree) -> None:
    tree.write(".idea/workspace.xml", "x")
    tree.write("os/.venv/bin/python", "x")
    tree.write("os/.hidden", "x")
    assert WorkTree(tree.root).uncommitted() == ("os/.hidden",)


def test_a_shallow_clone_has_no_notes(tree: FakeTree, tmp_path: Path) -> None:
    commit(tree, "Later")
    tree.git("clone", "-q", "--depth=1", f"file://{tree.root}", str(tmp_path / "clone"))
    clone = WorkTree(tmp_path / "clone")
    with pytest.raises(GitError, match="is a shallow clone") as raised:
        notes.notes(clone, tree.brand, Version(324, 0, 0))
    assert "git fetch --unshallow" in raised.value.hint
    with pytest.raises(GitError, match="is a shallow clone"):
        clone.clone(clone.head(), tmp_path / "again")


def test_only_the_named_file_is_committed(tree: FakeTree) -> None:
    versions.record(tree.root, Version(330, 0, 0))
    tree.write("other", "x")
    tree.git("add", "other")
    WorkTree(tree.root).commit("Cut 330.0.0", versions.FILE)
    assert tree.git("show", "--name-only", "--format=%s") == "Cut 330.0.0\n\nrelease/version.toml"


@pytest.mark.parametrize("known", ["", "Anna Ø"])
def test_a_user_without_a_git_identity_can_commit(
    known: str, tree: FakeTree, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    for name in ("user.name", "user.email"):
        tree.git("config", "--unset", name)
    if known:
        tree.git("config", "user.name", known)
    for name in ("HOME", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    monkeypatch.setenv("LOGNAME", "anna")
    # On a host with a domain name, git would otherwise derive an email address itself.
    monkeypatch.setenv("EMAIL", "")
    versions.record(tree.root, Version(330, 0, 0))
    WorkTree(tree.root).commit("Cut 330.0.0", versions.FILE)
    assert re.fullmatch(rf"{known or '.+'} <.+@.+>", WorkTree(tree.root).author())


def test_a_commit_fails_if_git_requires_a_configured_identity(
    tree: FakeTree, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    tree.git("config", "--unset", "user.name")
    tree.git("config", "--unset", "user.email")
    tree.git("config", "user.useConfigOnly", "true")
    monkeypatch.setenv("HOME", str(tmp_path))
    versions.record(tree.root, Version(330, 0, 0))
    with pytest.raises(GitError) as raised:
        WorkTree(tree.root).commit("Cut 330.0.0", versions.FILE)
    assert "release/version.toml cannot be committed" in raised.value.message


def test_the_git_identity_may_come_from_the_environment(
    tree: FakeTree, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    tree.git("config", "--unset", "user.name")
    tree.git("config", "--unset", "user.email")
    monkeypatch.setenv("HOME", str(tmp_path))
    for who in ("AUTHOR", "COMMITTER"):
        monkeypatch.setenv(f"GIT_{who}_NAME", f"{who} bot")
        monkeypatch.setenv(f"GIT_{who}_EMAIL", "bot@example.org")
    versions.record(tree.root, Version(330, 0, 0))
    WorkTree(tree.root).commit("Cut 330.0.0", versions.FILE)
    assert tree.git("log", "-1", "--format=%an, %cn") == "AUTHOR bot, COMMITTER bot"


_SIGNER = """\
#!/bin/sh
[ "$SSH_AUTH_SOCK" = agent ] || { echo no agent >&2; echo 'why: it is not running' >&2; exit 1; }
for file; do :; done
echo signature >"$file.sig"
"""


@pytest.mark.parametrize("agent", ["agent", "none"])
def test_commits_are_signed_with_the_users_settings(
    tree: FakeTree,
    agent: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    program = tmp_path / "signer"
    program.write_text(_SIGNER)
    program.chmod(0o755)
    for name, value in (
        ("commit.gpgSign", "true"),
        ("gpg.format", "ssh"),
        ("gpg.ssh.program", str(program)),
        ("user.signingKey", str(program)),
    ):
        tree.git("config", name, value)
    monkeypatch.setenv("SSH_AUTH_SOCK", agent)
    versions.record(tree.root, Version(330, 0, 0))
    if agent == "none":
        with pytest.raises(GitError, match="failed to write commit"):
            WorkTree(tree.root).commit("Cut 330.0.0", versions.FILE)
        assert "no agent\nwhy: it is not running\n" in capsys.readouterr().err
    else:
        WorkTree(tree.root).commit("Cut 330.0.0", versions.FILE)
        assert "gpgsig signature" in tree.git("cat-file", "commit", "HEAD")


def test_the_origin_url_has_no_credentials(tree: FakeTree) -> None:
    work = WorkTree(tree.root)
    assert work.origin() == ""
    tree.git("remote", "add", "origin", "https://me:secret@git.example.org/os.git")
    assert work.origin() == "https://git.example.org/os.git"


def test_a_clone_checks_out_the_given_commit(tree: FakeTree, tmp_path: Path) -> None:
    first = tree.git("rev-parse", "HEAD")
    tree.write("later", "x")
    commit(tree, "Later")
    clone = WorkTree(tree.root).clone(first, tmp_path / "clone")
    assert clone.head() == first
    assert not (clone.root / "later").exists()


def test_a_commit_on_no_branch_can_be_cloned(tree: FakeTree, tmp_path: Path) -> None:
    main = tree.git("rev-parse", "HEAD")
    tree.write("later", "x")
    alone = commit(tree, "Alone")
    tree.git("reset", "--quiet", "--hard", main)
    clone = WorkTree(tree.root).clone(alone, tmp_path / "clone")
    assert clone.head() == alone
    assert (clone.root / "later").read_text() == "x"


@pytest.mark.parametrize("thing", ["0" * 40, "HEAD^{tree}"], ids=["unknown", "no commit"])
def test_cloning_a_missing_commit_fails(tree: FakeTree, tmp_path: Path, thing: str) -> None:
    name = tree.git("rev-parse", thing) if thing.startswith("HEAD") else thing
    with pytest.raises(GitError, match=f"commit {name[:12]} is not in") as raised:
        WorkTree(tree.root).clone(name, tmp_path / "none")
    assert "fetch it" in raised.value.hint
    assert not (tmp_path / "none").exists()


def test_notes_of_a_first_release(tree: FakeTree) -> None:
    text = notes.notes(WorkTree(tree.root), tree.brand, Version(324, 0, 0))
    assert text == "# Strake 324.0.0\n\nThe first release.\n"


def test_notes_list_changes_and_packages(tree: FakeTree) -> None:
    lock = json.loads((tree.root / LOCK).read_text())
    (bash,) = lock["packages"]
    gone = {**bash, "name": "vi", "pool": "debian/pool/v/vi_1_amd64.deb"}
    built = {**bash, "name": "gcc", "sets": ["kbuild"], "pool": "debian/pool/g/g_1_amd64.deb"}
    tree.write(LOCK, json.dumps(lock | {"packages": [bash, gone]}))
    commit(tree, "Add vi")
    versions.record(tree.root, Version(330, 0, 0))
    commit(tree, "Cut 330.0.0")
    tree.write(LOCK, json.dumps(lock | {"packages": [{**bash, "version": "5.3"}, built]}))
    commit(tree, "Take a newer bash")
    versions.record(tree.root, Version(331, 0, 0))
    commit(tree, "Cut 331.0.0")
    text = notes.notes(WorkTree(tree.root), tree.brand, Version(331, 0, 0))
    assert text == (
        "# Strake 331.0.0\n\nChanges from 330.0.0 to 331.0.0.\n\n"
        "## Changes\n\n- Take a newer bash\n\n"
        "## Packages\n\n- bash 5.2 -> 5.3\n- vi 5.2 (gone)\n"
    )


def test_notes_list_the_packages_and_drivers_of_the_brand(tree: FakeTree) -> None:
    lock = json.loads((tree.root / LOCK).read_text())
    (bash,) = lock["packages"]

    def write(path, *packages):
        rows = [{**bash, "name": n, "version": v, "sets": [s]} for n, v, s in packages]
        tree.write(f"os/brands/strake/{path}", json.dumps(lock | {"packages": rows}))

    write("modules/packages.lock", ("cam-dkms", "1", "modules"), ("flex", "1", "module-tools"))
    commit(tree, notes.first_cut_subject(tree.brand))
    write("modules/packages.lock", ("cam-dkms", "2", "modules"))
    write("packages.lock", ("tree", "3", "brand"))
    commit(tree, "Take a newer driver")
    text = notes.notes(WorkTree(tree.root), tree.brand, Version(331, 0, 0))
    assert text.endswith("## Packages\n\n- tree 3 (new)\n- cam-dkms 1 -> 2\n")


def test_the_initial_version_of_a_tree_is_not_a_release(tree: FakeTree) -> None:
    commit(tree, "Work for a month")
    versions.record(tree.root, Version(351, 0, 0))
    commit(tree, "Cut 351.0.0")
    text = notes.notes(WorkTree(tree.root), tree.brand, Version(351, 0, 0))
    assert text == "# Strake 351.0.0\n\nThe first release.\n"


def test_releases_before_a_brand_was_added_do_not_count(tree: FakeTree) -> None:
    versions.record(tree.root, Version(330, 0, 0))
    commit(tree, "Cut 330.0.0")
    acme = create(tree.root, "acme")
    commit(tree, "Add Acme")
    versions.record(tree.root, Version(331, 0, 0))
    commit(tree, "Cut 331.0.0")
    assert notes.previous_cut(WorkTree(tree.root), tree.brand, Version(331, 0, 0))[0]
    assert not notes.previous_cut(WorkTree(tree.root), acme, Version(331, 0, 0))[0]


def test_notes_begin_with_fixes(tree: FakeTree) -> None:
    commit(tree, notes.first_cut_subject(tree.brand))
    lock = json.loads((tree.root / LOCK).read_text())
    (bash,) = lock["packages"]
    urgent = {**bash, "version": "5.3", "suite": "trixie-security"}
    tree.write(LOCK, json.dumps(lock | {"packages": [urgent]}))
    commit(tree, "Take a newer bash")
    commit(tree, "Fix the login of `a_b`")
    versions.record(tree.root, Version(330, 0, 0))
    commit(tree, "Cut 330.0.0")
    text = notes.notes(WorkTree(tree.root), tree.brand, Version(330, 0, 0))
    assert text == (
        "# Strake 330.0.0\n\nChanges from 324.0.0 to 330.0.0.\n\n"
        "## Fixes\n\n- bash 5.2 -> 5.3, a security update\n- Fix the login of `a_b`\n\n"
        "## Changes\n\n- Take a newer bash\n\n## Packages\n\n- No others changed.\n"
    )


def test_notes_without_changes() -> None:
    sections = dict(notes.SourceChanges().sections())
    assert sections == {"Changes": ("None.",), "Packages": ("None changed.",)}


def test_artifacts_of_the_default_brand_and_of_another(tree: FakeTree) -> None:
    version = Version(324, 0, 0)
    built = artifact_set(tree.root, tree.brand, version)
    assert built.by_kind("slot").address == "os/image:strake"
    assert built.by_kind("qcow2").address == "os/image/formats:qcow2"
    assert built.by_kind("slot").path(tree.root) == tree.root / "dist/os.image/strake/root.slot"
    assert built.by_kind("sdist").path(tree.root) == tree.root / "dist/python/strake-324.0.0.tar.gz"
    assert built.by_kind("sdist").address not in built.targets
    other = tree.root / "os/brands/acme"
    (tree.root / "os/brands/strake").rename(other)
    text = (other / "brand.toml").read_text().replace('id = "strake"', 'id = "acme"')
    (other / "brand.toml").write_text(text)
    from tools.brand import load_brand

    acme = artifact_set(tree.root, load_brand(other), version)
    places = {each.address.partition(":")[0] for each in acme.specs}
    assert places == {"os/brands/acme", "os/image", "os/kernel"}
    assert acme.by_kind("metal-slot").address == "os/brands/acme:metal"
    plain = artifact_set(tree.root, replace(load_brand(other), flavors=("default",)), version)
    assert not any("metal" in target for target in plain.targets)
    assert acme.by_kind("qcow2").name == "acme_324.0.0.qcow2"
    assert not any("strake" in each.name for each in acme.specs)
    extended = artifact_set(tree.root, replace(load_brand(other), extensions=("gpu",)), version)
    assert {each.name: each.address for each in extended.specs if each.kind == "sysext"} == {
        "acme_324.0.0-cockpit.raw": "os/brands/acme:cockpit",
        "acme_324.0.0-docker.raw": "os/brands/acme:docker",
        "acme_324.0.0-gpu.raw": "os/brands/acme:extension-gpu",
        "acme_324.0.0-kubernetes.raw": "os/brands/acme:kubernetes",
    }

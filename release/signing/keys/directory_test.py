from pathlib import Path

import pytest

from release.signing.keys import (
    KeyDirectory,
    KeysError,
    ThresholdError,
    WrongKeyError,
    generate_keyring,
    make_test_keyring,
    write_keyring,
)
from release.signing.keys.source import generate
from release.testkit import DAY, NOW, fail_on_prompt, make_keys, make_test_keys
from services.lib.proc import run


def _sign(keys: KeyDirectory, *names: str) -> dict[str, bool]:
    entries = [entry for entry in keys.keyring.keys if entry.name in names]
    return {draft.role: draft.complete for draft in keys.sign(entries)}


def _edit(keys: KeyDirectory, old: str, new: str) -> KeyDirectory:
    path = keys.path / "keyring.toml"
    text = path.read_text()
    assert old in text
    path.write_text(text.replace(old, new))
    return KeyDirectory(keys.path, fail_on_prompt)


@pytest.fixture
def drafted(tmp_path: Path) -> KeyDirectory:
    write_keyring(tmp_path, generate_keyring(tmp_path, 3, 2, ""))
    keys = KeyDirectory(tmp_path, fail_on_prompt)
    keys.draft(NOW)
    return keys


def test_holders_sign_one_after_the_other(drafted: KeyDirectory) -> None:
    assert not any(draft.complete for draft in drafted.drafts())
    with pytest.raises(ThresholdError, match="no root .* is fully signed"):
        drafted.complete_roots()
    assert _sign(drafted, "root-3") == {"root": False, "targets": False}
    assert _sign(drafted, "root-1", "targets-1") == {"root": True, "targets": True}
    assert drafted.complete_roots()[-1].signed.version == 1
    names = [each.signed for draft in drafted.drafts() for each in draft.signatures]
    assert names == [("root-1", "root-3"), ("targets-1",)]


def test_signing_twice_counts_once(drafted: KeyDirectory) -> None:
    _sign(drafted, "root-1")
    assert _sign(drafted, "root-1") == {"root": False, "targets": False}


def test_a_key_of_another_role_cannot_sign(drafted: KeyDirectory) -> None:
    with pytest.raises(WrongKeyError, match="alpha-1 is neither a root key"):
        _sign(drafted, "alpha-1")


def test_an_unchanged_keyring_produces_no_draft(tmp_path: Path) -> None:
    keys = make_keys(tmp_path)
    assert keys.draft(NOW + DAY) == ()
    assert len(keys.roots()) == 1


def test_renewal_creates_new_versions(tmp_path: Path) -> None:
    keys = make_keys(tmp_path)
    drafts = keys.draft(NOW + DAY, ("root", "targets"))
    assert {(draft.role, draft.version) for draft in drafts} == {("root", 2), ("targets", 2)}
    assert keys.complete_roots()[-1].signed.version == 1
    keys.sign(keys.ceremony_keys())
    assert keys.complete_roots()[-1].signed.version == 2
    assert keys.complete_targets().signed.version == 2


def test_targets_get_a_new_version_with_a_new_key(tmp_path: Path) -> None:
    """The content is unchanged, but a published version must never be modified."""
    keys = make_keys(tmp_path)
    generate(tmp_path / "private/targets-2.pem")
    keys = _edit(keys, "targets-1", "targets-2")
    drafts = keys.draft(NOW + DAY)
    assert {(draft.role, draft.version) for draft in drafts} == {("root", 2), ("targets", 2)}
    keys.sign(keys.ceremony_keys())
    assert keys.complete_targets().signed.version == 2
    assert keys.draft(NOW + DAY) == ()


def test_a_draft_is_replaced_until_it_is_signed(tmp_path: Path) -> None:
    keys = make_keys(tmp_path)
    keys.draft(NOW + DAY, ("root",))
    keys = _edit(keys, "[threshold]\nroot = 2", "[threshold]\nroot = 3")
    (draft,) = keys.draft(NOW + DAY)
    assert (draft.role, draft.version) == ("root", 2)
    assert [each.threshold for each in draft.signatures] == [2, 3]


def test_a_new_root_needs_old_and_new_keys(tmp_path: Path) -> None:
    """Two of three root keys are replaced. Both the old and the new keys must sign."""
    keys = make_keys(tmp_path)
    old = {name: keys.signer(entry) for entry in keys.keyring.keys for name in [entry.name]}
    for name in ("root-4", "root-5"):
        generate(tmp_path / f"private/{name}.pem")
    for before, after in (("root-1", "root-4"), ("root-2", "root-5")):
        keys = _edit(keys, before, after)
    (draft,) = keys.draft(NOW + DAY)
    assert [each.key_set for each in draft.signatures] == [
        "root keys of root 1",
        "root keys of root 2",
    ]
    assert _sign(keys, "root-4", "root-5")["root"] is False
    assert keys.complete_roots()[-1].signed.version == 1
    document = keys.roots()[-1]
    for name in ("root-1", "root-2"):
        document.sign(old[name], append=True)
    (tmp_path / "2.root.json").write_bytes(document.to_bytes())
    assert keys.complete_roots()[-1].signed.version == 2


def test_a_remote_key_holder_needs_only_a_public_key(tmp_path: Path) -> None:
    anna = generate(tmp_path / "elsewhere/anna.pem")
    pem = anna.public_key.keyval["public"]
    keyring = generate_keyring(tmp_path, 2, 2, "")
    write_keyring(tmp_path, keyring)
    (tmp_path / "anna.pub").write_text(pem)
    keys = KeyDirectory(tmp_path, fail_on_prompt)
    keys = _edit(keys, 'uri = "file:private/root-2.pem"', 'public = "anna.pub"')
    keys.draft(NOW)
    assert _sign(keys, "root-1", "targets-1") == {"root": False, "targets": True}
    with pytest.raises(WrongKeyError, match="has only a public key"):
        _sign(keys, "root-2")
    document = keys.roots()[-1]
    document.sign(anna, append=True)
    (tmp_path / "1.root.json").write_bytes(document.to_bytes())
    assert keys.complete_roots()


def test_drafting_does_not_need_private_root_keys(tmp_path: Path) -> None:
    """Root keys are kept offline, so their public keys are taken from the metadata."""
    keys = make_keys(tmp_path)
    (tmp_path / "private/root-1.pem").unlink()
    keys = KeyDirectory(tmp_path, fail_on_prompt)
    assert keys.draft(NOW + DAY) == ()
    (tmp_path / "private/root-2.pem").unlink()
    with pytest.raises(ThresholdError, match="root requires 2 signatures, but only 1") as caught:
        KeyDirectory(tmp_path, fail_on_prompt).signers("root")
    assert "root-1.pem" in caught.value.hint


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        pytest.param("1.root.json", b"{}", "damaged", id="not metadata"),
        pytest.param("1.root.json", b"", "damaged", id="truncated"),
        pytest.param("3.root.json", b"{}", "a version of root is missing", id="gap"),
    ],
)
def test_a_damaged_ceremony(tmp_path: Path, name: str, content: bytes, message: str) -> None:
    keys = make_keys(tmp_path)
    (tmp_path / name).write_bytes(content)
    with pytest.raises(KeysError, match=message):
        keys.complete_roots()


def test_a_changed_document_counts_as_unsigned(tmp_path: Path) -> None:
    keys = make_keys(tmp_path)
    path = tmp_path / "1.root.json"
    path.write_bytes(path.read_bytes().replace(b'"threshold": 2', b'"threshold": 1'))
    with pytest.raises(ThresholdError):
        keys.complete_roots()


def test_targets_metadata_in_a_root_file_is_rejected(tmp_path: Path) -> None:
    keys = make_keys(tmp_path)
    (tmp_path / "2.root.json").write_bytes((tmp_path / "1.targets.json").read_bytes())
    with pytest.raises(KeysError, match="does not contain the role and version"):
        keys.roots()


def test_no_ceremony(tmp_path: Path) -> None:
    with pytest.raises(KeysError, match="no keyring in"):
        KeyDirectory(tmp_path, fail_on_prompt)
    write_keyring(tmp_path, make_test_keyring())
    with pytest.raises(KeysError, match="nothing to sign"):
        KeyDirectory(tmp_path, fail_on_prompt).sign([])
    with pytest.raises(KeysError, match="already has a keyring"):
        write_keyring(tmp_path, make_test_keyring())


def test_thresholds_that_cannot_be_met(tmp_path: Path) -> None:
    with pytest.raises(KeysError, match="cannot be met"):
        generate_keyring(tmp_path, 2, 3, "")


def test_generated_keys_are_not_committed_by_accident(tmp_path: Path) -> None:
    make_keys(tmp_path / "trust")
    for words in (("init", "-q"), ("add", "--all")):
        run(["git", *words], cwd=tmp_path)
    listed = run(["git", "ls-files"], cwd=tmp_path).text.splitlines()
    assert "trust/keyring.toml" in listed
    assert [name for name in listed if "private" in name] == []


def test_test_keys_produce_identical_metadata(tmp_path: Path) -> None:
    one, two = make_test_keys(tmp_path / "1"), make_test_keys(tmp_path / "2")
    assert one.roots()[0].signed == two.roots()[0].signed
    assert one.complete_targets().signed == two.complete_targets().signed

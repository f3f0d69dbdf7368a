"""A cut publishes no signature that `verify` would refuse."""

import json
from contextlib import nullcontext
from dataclasses import replace

import pytest

from release.signing.keys.keyring import Keyless
from release.signing.keys.source import generate
from release.signing.sigstore import KeySigner, SigningError, keyless_signer
from release.workflows.cut import cut
from release.workflows.cut.signatures import require_trusted_signer
from release.workflows.cut.testkit import NOW, assert_nothing_published
from tests.harness.mocks.sigstore.instance import FakeSigstore, serve

JOB = "https://example.org/acme/os/cut.yml@refs/heads/"


@pytest.mark.costly
def test_an_unlisted_identity_is_refused_before_the_build(tree):
    keys = tree.keys()
    with serve(FakeSigstore()) as sigstore:
        keyless = Keyless(sigstore.identities.ISSUER, f"{JOB}main", "ca.json", (f"{JOB}hotfix/*",))
        (keys.path / "ca.json").write_text(json.dumps(sigstore.trusted_root()))
        (keys.path / "keyring.toml").write_text(replace(keys.keyring, keyless=keyless).render())
        keys = tree.keys()
        keys.draft(NOW)
        keys.sign(keys.ceremony_keys())

        def signing(branch="hotfixes"):
            return keyless_signer(sigstore.identities.token(JOB + branch), sigstore.trust_config())

        with signing("hotfix/acme/stable-400.0.0") as signer:
            require_trusted_signer(keys, signer)
        with pytest.raises(SigningError, match="refs/heads/hotfixes"):
            cut(tree.request(signing=signing), tree.effects())
    assert not tree.built


def test_a_signer_that_changes_during_the_build_publishes_nothing(tree, tmp_path):
    signers = map(KeySigner, [tree.keys().signers("artifacts")[0], generate(tmp_path / "new.pem")])
    with pytest.raises(SigningError, match="nobody would accept"):
        cut(tree.request(signing=lambda: nullcontext(next(signers))), tree.effects())
    assert tree.built
    assert_nothing_published(tree)

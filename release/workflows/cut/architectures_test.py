import json
import re
from dataclasses import replace

import pytest

from release.assurance.verify import Selection, verify
from release.manifest import Kind, belongs_to
from release.repository import DeltaGenerator, RefusedError, promote, roll_out
from release.rules.checks import Waiver
from release.source_tree.git import WorkTree
from release.testkit import channel_of, pinned_root
from release.workflows import promotion
from release.workflows.comparison.guard import Guard
from release.workflows.cut import CutError, cut
from release.workflows.cut.testkit import FIRST, NOW, assert_nothing_published
from release.workflows.hotfix.checkout import Checkout
from release.workflows.promotion import Promotion, PromotionEffects
from services.lib import trust
from services.lib.release import variants
from services.lib.trust.layout import CUSTOM_KEY
from tools.image.boot import signatures


def generate(old, new, path):
    """Write a delta that names what it was made from."""
    path.write_bytes(b" > ".join(e.slot.read_bytes().partition(b"\0")[0] for e in (old, new)))
    return "ab" * 32


def cut_one(tree, **more):
    return cut(tree.request(**more), replace(tree.effects(), generate_delta=generate))


def opened(tree):
    source = trust.Source.at(str(tree.request().repository.store.directory))
    return trust.session(tree.root.parent / "trust", pinned_root(tree.keys()), source, NOW)


@pytest.mark.costly
def test_one_version_and_one_promotion_cover_both_architectures(tree, tmp_path):
    tree.take_own_key()
    tree.set_architectures("arm64")
    cut_one(tree)
    repository, deltas = tree.request().repository, DeltaGenerator(generate)
    promote(repository, FIRST, "alpha", "beta", NOW, delta_generator=deltas)
    manifest = cut_one(tree).manifest
    new = manifest.version
    assert manifest.variants == variants.ALL
    assert manifest.fields["architectures"] == ["x86-64", "arm64"]
    # Two versions, two architectures, and the TPM policy and the UKI of each.
    assert len(signatures.load(tree.brand.directory)) == 8

    booted = []

    def boot(image):
        booted.append((image / "disk.raw.zst").read_text())
        return ()

    guard = Guard(repository.store, Checkout(WorkTree(tree.root), tree.name), print)
    promotion.promote(
        repository,
        Promotion(version=new, source="alpha", destination="beta", brand=tree.brand, guard=guard),
        PromotionEffects(boot_test=boot, log=print, clock=lambda: NOW, delta_generator=deltas),
    )
    assert booted == [f"disk {new}", f"disk {new}", f"disk {new} for arm64"]
    roll_out(repository, new, "beta", NOW, 50)
    offer = channel_of(repository, "beta").current
    assert offer.of_variant(variants.ARM64).slot.name == f"strake_{new}-arm64.root"
    with opened(tree) as session:
        found = {e.variant: session.read(e.target) for e in session.differences("beta", new)}
        report = verify(session, str(repository.store.directory), Selection(), tmp_path)
    assert not list(report.problems)
    x86 = f"root of {FIRST} > root of {new}".encode()
    assert found == {
        variants.LEAN: x86,
        variants.METAL: x86,
        variants.ARM64: f"root of {FIRST} for arm64 > root of {new} for arm64".encode(),
    }


def test_nothing_of_arm64_is_where_programs_for_x86_64_look(tree):
    tree.set_architectures("arm64")
    manifest = cut_one(tree).manifest
    offer = channel_of(tree.request().repository, "alpha").current
    fields = offer.as_custom()[CUSTOM_KEY]
    assert fields.pop("architectures").keys() == {"arm64"}
    assert "arm64" not in json.dumps(fields)
    assert offer.of_flavor("arm64") is None
    assert manifest.flavors == ("default", "metal")

    arm = [each for each in manifest.artifacts if each.kind.endswith("-arm64")]
    others = [each for each in manifest.artifacts if each not in arm]
    assert all(re.search(r"-arm64\.[a-z0-9.]+$", each.name) for each in arm)
    assert not any("arm64" in each.name for each in others)
    endings = tuple(tail for e in others if (tail := e.name.partition(str(FIRST))[2])[0] == "-")
    assert not [each.name for each in arm if each.name.endswith(endings)]
    extensions = [each.name for each in arm if each.kind == f"{Kind.SYSEXT}-arm64"]
    assert f"strake_{FIRST}-docker-arm64.raw" in extensions


def test_a_brand_without_arm64_builds_and_publishes_nothing_of_it(tree):
    manifest = cut_one(tree).manifest
    assert "arm64" not in repr(tree.built) + manifest.encode().decode()
    offer = channel_of(tree.request().repository, "alpha").current
    assert "architectures" not in offer.as_custom()[CUSTOM_KEY]


def test_an_image_of_the_wrong_architecture_is_not_published(tree):
    tree.set_architectures("arm64")
    tree.overrides["image-facts"] = {"architecture": "x86-64"}
    with pytest.raises(CutError, match=r"architecture is 'x86-64', expected 'arm64' \(arm64\)"):
        cut_one(tree)
    assert_nothing_published(tree)


@pytest.mark.costly
def test_an_architecture_is_dropped_only_on_request(tree):
    tree.take_own_key()
    tree.set_architectures("arm64")
    with pytest.raises(RefusedError, match="has arm64, and a channel gets all"):
        cut_one(tree, waiver=Waiver(("architecture:arm64",)))
    cut_one(tree)
    repository = tree.request().repository
    promote(repository, FIRST, "alpha", "beta", NOW)
    tree.set_architectures()
    tree.built.clear()
    with pytest.raises(RefusedError, match=f"lacks arm64, which {FIRST} in alpha has") as error:
        cut_one(tree)
    assert "--waive architecture:arm64 --why" in error.value.hint
    assert not tree.built
    cut_one(tree, waiver=Waiver(("architecture:arm64",)))
    new = cut_one(tree).version  # alpha has ended it, so nobody is asked again
    change = promote(repository, new, "alpha", "beta", NOW)  # Nor is anyone for beta.
    (exemption,) = change.state.channel("beta").exemptions
    assert exemption.what == f"{new} takes away architecture:arm64"


def test_the_secure_boot_certificate_is_for_every_architecture():
    assert not belongs_to("certificate", ["x86-64"])
    assert belongs_to("uki", ["x86-64"])

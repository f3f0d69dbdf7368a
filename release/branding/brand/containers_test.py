"""A brand's Containerfile and carried images: brand.toml and the SBOM."""

import json

import pytest

from release.branding.brand.consistency import find_inconsistencies
from release.branding.brand.new import create
from release.sbom import images
from release.sbom.model import Role
from tools.brand import BrandError, load_brand
from tools.image.tree import layers
from tools.image.tree.nodes import file


@pytest.fixture
def folder(tmp_path):
    return create(tmp_path, "acme").directory


def append(folder, text):
    with (folder / "brand.toml").open("a") as settings:
        settings.write(text)


def test_an_image_needs_its_table_and_nothing_else(tmp_path, folder):
    (folder / "images/agent").mkdir(parents=True)
    for name in ("Containerfile", "images/agent/Containerfile"):
        (folder / name).write_text("FROM strake\n")
    (unlisted,) = find_inconsistencies(tmp_path, load_brand(folder))
    assert "images/agent exists, but brand.toml has no" in unlisted
    append(folder, '[[container_image]]\nname = "agent"\n')
    assert find_inconsistencies(tmp_path, load_brand(folder)) == []


def test_an_image_may_be_a_target_of_the_vendor(tmp_path, folder):
    append(folder, '[[container_image]]\nname = "agent"\n')
    assert "has no images/agent" in find_inconsistencies(tmp_path, load_brand(folder))[0]
    append(folder, 'target = "./app:agent"\n')
    assert find_inconsistencies(tmp_path, load_brand(folder)) == []


@pytest.mark.parametrize(
    ("rest", "message"),
    [('tag = "agent"', "tag = 'agent'"), ('[[container_image]]\nname = "a"', "same name or tag")],
)
def test_invalid_images(folder, rest, message):
    append(folder, f'[[container_image]]\nname = "a"\n{rest}\n')
    with pytest.raises(BrandError, match=message):
        load_brand(folder)


def test_the_sbom_lists_an_image_and_its_base(tmp_path, folder):
    base = "docker.io/library/debian@sha256:ba5e"
    facts = {"tag": "example.org/agent:1", "digest": "sha256:a9e7", "bases": [base]}
    node = file("usr/lib/strake/images/agent/image.json", json.dumps(facts).encode(), "")
    layers.write({node.path: node}, tmp_path / "root.tar")
    found = images.origins([{"origin": "container-image:agent"}, {"origin": "bash"}])
    agent, debian = images.components(load_brand(folder), found, tmp_path / "root.tar", {})
    assert (agent.role, agent.depends, debian.name) == (Role.IMAGE, (base,), base)
    assert agent.purl == "pkg:oci/agent@sha256%3Aa9e7?repository_url=example.org%2Fagent"

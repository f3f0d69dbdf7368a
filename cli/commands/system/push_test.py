from dataclasses import asdict, replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from cli import work_tree_images
from cli.commands.system import push
from cli.testkit import call, ok, refusal
from services.lib.release import development
from tools.push.errors import Disconnected
from tools.push.facts import Facts
from tools.push.machine import DevelopmentMachine

RELEASE = Facts("boot", "strake.version=324.0.0", "strake", "x86_64", [], {})


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Mock:
    fake = Mock()
    fake.session.name, fake.facts.return_value = "bench", RELEASE
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(push, "_remote", lambda _: fake)
    monkeypatch.setattr(push, "build_development", Mock())
    return fake


def test_a_released_machine_needs_an_explicit_first_step(machine: Mock) -> None:
    assert "add --enable" in refusal("push", "--host", "bench")
    machine.push_image.assert_not_called()
    assert "not known here" in ok("push", "--host", "bench", "--enable").stdout
    machine.facts.return_value = replace(RELEASE, command_line=development.ARGUMENT)
    ok("push", "--host", "bench")
    assert machine.push_image.call_count == 2


def test_watch_pushes_again_after_a_reboot(monkeypatch: pytest.MonkeyPatch) -> None:
    session = Mock(has_ended=False)
    session.close.side_effect = lambda: setattr(session, "has_ended", False)
    rebooted = replace(RELEASE, boot_id="next")
    session.call.side_effect = [asdict(RELEASE), Disconnected("down"), True, asdict(rebooted)]
    boots = []

    def push_and_reboot(_machine, facts, _restart, image) -> None:
        boots.append(facts.boot_id)
        session.has_ended = True
        if len(boots) == 2:
            raise KeyboardInterrupt

    monkeypatch.setattr(push, "_push", push_and_reboot)
    monkeypatch.setattr(push, "_stats", lambda _: {})
    monkeypatch.setattr(push.time, "sleep", lambda _: None)
    with pytest.raises(KeyboardInterrupt):
        push._watch(DevelopmentMachine(session, print), Mock(), (), image=False)
    assert boots == ["boot", "next"]


def test_a_machine_of_another_brand_is_refused(machine: Mock) -> None:
    machine.facts.return_value = replace(RELEASE, brand="other")
    assert "bench runs other" in refusal("push", "--host", "bench", "--enable")


@pytest.mark.parametrize("words", ["--host a --name b", "--reset --watch", "--host=-oOption"])
def test_usage_errors(words: str) -> None:
    assert call("push", *words.split()).exit_code == 2


@pytest.mark.parametrize(
    ("disk", "layer"),
    [
        ("os/image:strake", "os/rootfs:tree-layer"),
        ("os/image:metal", "os/image:metal-tree-layer"),
        ("os/interpreted:metal", "os/interpreted:metal-tree-layer"),
        ("os/brands/acme:image", "os/brands/acme:tree-layer"),
        ("os/brands/acme:arm64", "os/brands/acme:arm64-tree-layer"),
    ],
)
def test_the_layer_of_each_disk(disk: str, layer: str) -> None:
    assert work_tree_images._sibling(disk, "tree-layer") == layer

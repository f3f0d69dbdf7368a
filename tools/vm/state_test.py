from contextlib import ExitStack
from pathlib import Path

import pytest

from tools.vm import state
from tools.vm.errors import NoSuchVm, VmError
from tools.vm.state import IMAGES, VmState, claim, names, publish, running

STATE = VmState("one", 42, 2222, "/k", "tcg", "/l")


def test_a_published_machine_is_found(tmp_path: Path) -> None:
    with claim(tmp_path, "one") as directory:
        publish(directory, STATE)
        assert running(tmp_path, "one") == STATE
        assert names(tmp_path) == ("one",)
        assert (STATE.login.port, STATE.login.key) == (2222, Path("/k"))


def test_machine_is_gone_after_the_block(tmp_path: Path) -> None:
    with claim(tmp_path, "one") as directory:
        publish(directory, STATE)
    with pytest.raises(NoSuchVm, match="no machine named one is running"):
        running(tmp_path, "one")
    assert names(tmp_path) == ()


def test_stale_state_file_is_ignored(tmp_path: Path) -> None:
    (tmp_path / "one").mkdir()
    (tmp_path / "one" / "lock").touch()
    publish(tmp_path / "one", STATE)
    with pytest.raises(NoSuchVm):
        running(tmp_path, "one")
    with claim(tmp_path, "one"), pytest.raises(NoSuchVm, match="still starting"):
        running(tmp_path, "one")


def test_name_can_be_claimed_only_once(tmp_path: Path) -> None:
    with claim(tmp_path, "one") as directory:
        publish(directory, STATE)
        with pytest.raises(VmError, match="already running"), claim(tmp_path, "one"):
            pass
        assert running(tmp_path, "one") == STATE
        with claim(tmp_path, "two"):
            pass


def test_image_cache_name_is_reserved(tmp_path: Path) -> None:
    """A machine with that name would hold the image cache's lock, and deadlock on unpacking."""
    with pytest.raises(VmError, match="cannot be named images"), claim(tmp_path, IMAGES):
        pass


def test_never_started(tmp_path: Path) -> None:
    with pytest.raises(NoSuchVm) as caught:
        running(tmp_path / "none", "one")
    assert "strake boot" in caught.value.hint


def test_hint_lists_the_running_machines(tmp_path: Path) -> None:
    (tmp_path / "images").mkdir()
    (tmp_path / "images" / "lock").touch()
    with claim(tmp_path, "one") as directory, claim(tmp_path, "two"):
        publish(directory, STATE)
        with pytest.raises(NoSuchVm) as caught:
            running(tmp_path, "strake")
    assert caught.value.hint == "select a running machine with --name: one"


@pytest.mark.parametrize("name", ["", "..", "a/b", "A", "x" * 64])
def test_bad_names(tmp_path: Path, name: str) -> None:
    with pytest.raises(VmError, match="not a valid machine name"), claim(tmp_path, name):
        pass


def test_a_machine_is_waited_for_through_its_build(tmp_path: Path, monkeypatch) -> None:
    with ExitStack() as boot:
        boot.enter_context(claim(tmp_path, "one"))
        steps = [
            lambda: None,
            boot.close,
            lambda: publish(boot.enter_context(claim(tmp_path, "one")), STATE),
        ]
        monkeypatch.setattr(state.time, "sleep", lambda _: steps.pop(0)())
        assert state.wait_running(tmp_path, "one") == STATE


def test_the_wait_ends_if_the_build_fails(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(state, "_HANDOVER_S", 0)
    with ExitStack() as boot:
        boot.enter_context(claim(tmp_path, "one"))
        monkeypatch.setattr(state.time, "sleep", lambda _: boot.close())
        with pytest.raises(NoSuchVm, match="no machine named one"):
            state.wait_running(tmp_path, "one")

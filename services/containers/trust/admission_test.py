import json
from types import SimpleNamespace

import pytest

from services.containers.trust import admission
from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.machine import image_policy
from services.lib.machine.image_policy import ACCEPT, REJECT

ID = "ab" * 32
UNSIGNED = "Error: Source image rejected: A signature was required, but no signature exists"


class Podman:
    def __init__(self):
        self.names, self.error, self.pulls = [], "", []

    def run(self, argv, **options):
        if argv[1] == "pull":
            self.pulls.append(argv[-1])
            return SimpleNamespace(returncode=bool(self.error), text=ID, stderr=self.error.encode())
        found = json.dumps([{"Id": ID, "RepoTags": self.names}])
        return SimpleNamespace(returncode=not self.names, stdout=found)


@pytest.fixture
def podman(monkeypatch):
    monkeypatch.setattr(proc, "run", (podman := Podman()).run)
    return podman


def set_policy(root, key="one"):
    signed = [{"type": "sigstoreSigned", "keyPath": key}]
    scopes = {"*.example.org": signed, "r.example.org/open": [ACCEPT]}
    (root / image_policy.PATH).parent.mkdir(parents=True, exist_ok=True)
    policy = {"default": [REJECT], "transports": {"docker": scopes}}
    (root / image_policy.PATH).write_text(json.dumps(policy))


def test_without_a_policy_podman_is_not_asked(tmp_path, monkeypatch):
    monkeypatch.delattr(proc, "run")
    assert not admission.admit("nginx", tmp_path)
    assert admission.admit_archive(tmp_path) is None


def test_a_stored_image_is_verified_once_for_each_set_of_keys(tmp_path, podman):
    podman.names = [name := "r.example.org/app:latest"]
    set_policy(tmp_path)
    admission.admit("r.example.org/app", tmp_path)
    admission.admit(name, tmp_path)
    assert podman.pulls == [name]
    set_policy(tmp_path, "two")
    podman.error = UNSIGNED
    podman.names.insert(0, pin := f"{admission.PINNED}{ID[:16]}")
    for spelling in (name, "app", ID[:12], ID[:3], pin):
        with pytest.raises(admission.ImageRefused, match=f"refuses {name}: it is not signed"):
            admission.admit(spelling, tmp_path)


def test_local_and_exempt_images_are_not_pulled(tmp_path, podman):
    set_policy(tmp_path)
    admission.admit("r.example.org/open/app", tmp_path)
    podman.names = ["localhost/mine:1"]
    admission.admit("mine:1", tmp_path)
    assert podman.pulls == []


def test_an_unreachable_registry_is_not_a_refusal(tmp_path, podman):
    set_policy(tmp_path)
    podman.error = "Error: connection refused"
    with pytest.raises(StrakeError, match=r"^cannot pull \S+: connection refused$"):
        admission.admit("r.example.org/app", tmp_path)


def test_archives_are_refused(tmp_path):
    set_policy(tmp_path)
    with pytest.raises(admission.ImageRefused, match="archives"):
        admission.admit_archive(tmp_path)

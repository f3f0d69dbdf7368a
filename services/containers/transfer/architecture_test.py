import hashlib
import io
import json
import tarfile

import pytest

from services.containers.api.errors import Invalid
from services.containers.transfer import images
from services.lib.release import architectures


def check(architecture):
    config, file = json.dumps({"architecture": architecture}).encode(), io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as archive:
        for name, data in (("manifest.json", b'[{"Config": "c"}]'), ("c", config)):
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    file.seek(0)
    images._check_contents(file, hashlib.sha256(config).hexdigest())


def test_a_host_takes_an_image_of_another_architecture_only_with_an_emulator(monkeypatch, tmp_path):
    monkeypatch.setattr(architectures, "running", lambda: architectures.ARM64)
    monkeypatch.setattr(images, "_EMULATORS", tmp_path)
    check("arm64")
    with pytest.raises(Invalid, match="the image is for x86-64, and this host is arm64"):
        check("amd64")
    (tmp_path / "qemu-x86_64").touch()
    check("amd64")

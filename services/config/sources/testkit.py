"""A fake machine for tests, with DMI fields, files and drives in a directory."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from services.config.sources import vmware_rpc
from services.config.sources.system import Drive, System
from tests.harness.mocks.clouds.drives import Disk
from tests.harness.mocks.clouds.vmware import Hypervisor

MAC = "52:54:00:12:34:56"


class FakeSystem(System):
    """A fake `System` in a directory. Mounting a drive writes its files to a subdirectory."""

    def __init__(
        self,
        base: Path,
        firmware: Mapping[str, str] | None = None,
        files: Mapping[str, bytes] | None = None,
        disks: Mapping[str, Disk] | None = None,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        self._base = base
        self.variables = None if variables is None else dict(variables)
        self._disks = dict(disks or {})
        super().__init__(str(base / "root"), self._fake_mount)
        fields = {f"/sys/class/dmi/id/{name}": text for name, text in (firmware or {}).items()}
        interface = {"ifindex": "2", "address": MAC, "device/vendor": "0x1af4"}
        fields |= {f"/sys/class/net/ens3/{name}": text for name, text in interface.items()}
        for path, data in {**(files or {}), **_encoded(fields)}.items():
            self._write(path, data)
        for name, disk in self._disks.items():
            self._write(f"/sys/class/block/{name}/size", b"1\n")
            self._write(f"/dev/{name}", disk.image(disk.label, disk.files))

    def guestinfo(self) -> Callable[[str], str] | None:
        """Return a lookup function for the fake guestinfo variables, if there are any."""
        variables = self.variables
        return None if variables is None else lambda name: variables.get(name, "")

    def set_guestinfo(self, name: str, value: str) -> None:
        """Set a variable through the mock of the hypervisor."""
        assert self.variables is not None
        vmware_rpc.set_variable(Hypervisor(self.variables), name, value)

    def addresses(self) -> dict[str, str]:
        """Return no addresses, because the fake interfaces exist only as files."""
        return {}

    @contextmanager
    def _fake_mount(self, drive: Drive) -> Iterator[str]:
        name = drive.device.removeprefix("/dev/")
        directory = self._base / name
        for path, data in self._disks[name].files.items():
            (directory / path).parent.mkdir(parents=True, exist_ok=True)
            (directory / path).write_bytes(data)
        yield str(directory)

    def _write(self, path: str, data: bytes) -> None:
        file = self._base / "root" / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(data)


def _encoded(texts: Mapping[str, str]) -> dict[str, bytes]:
    return {name: f"{text}\n".encode() for name, text in texts.items()}

"""Tests of the backend against a cgroup tree on disk, and mocks of podman, systemd and gear."""

from __future__ import annotations

import json
import os
import socketserver
import tempfile
import threading
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest

from services.console.containers import cgroups, podman, quadlets
from services.console.containers.__main__ import main
from services.console.containers.limits import MIB
from services.lib import proc
from services.lib.systemd import manager

INFINITY = 2**64 - 1
WEB, PLAIN = "ctr-web.service", "b" * 64
WEB_CGROUP = f"container.slice/container-small.slice/{WEB}"
PLAIN_CGROUP = f"machine.slice/libpod-{PLAIN}.scope"


class ContainerHost:
    """gear's running service `web`, the stopped Quadlet service `db`, and the container `plain`."""

    def __init__(self, root: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.root, self._capsys = root, capsys
        self.commands: list[str] = []
        self.updates: list[object] = []
        self.properties = {"MemoryMax": INFINITY, "CPUQuotaPerSecUSec": INFINITY}
        self.host_config = {"Memory": 0, "MemorySwap": 0, "CpuQuota": 0, "CpuPeriod": 0}
        self.enforces = True
        plain = {"Id": PLAIN, "Names": ["plain"], "Image": "redis", "State": "running"}
        web = {**plain, "Id": "a" * 64, "Names": ["ctr-web"]}
        self.containers: list[dict[str, Any]] = [
            {**plain, "Labels": None},
            {**web, "Labels": {"PODMAN_SYSTEMD_UNIT": WEB}},
            {**plain, "Id": "c" * 64, "Names": ["infra"], "IsInfra": True},
        ]
        self.write("cgroup.controllers", "cpu memory")
        self.quadlet(WEB)
        self.quadlet("db.service")
        self.quadlet("worker@.service")
        self.write("generator/other.service", "[Service]\nExecStart=/bin/true\n")
        self.write("container.slice/container-small.slice/memory.max", 512 * MIB)
        self.write("system.slice/db.service/cgroup.events", "populated 0")
        for cgroup in (WEB_CGROUP, PLAIN_CGROUP):
            self.write(f"{cgroup}/cgroup.events", "populated 1")
            self.write(f"{cgroup}/memory.current", 300 * MIB)
            self.write(f"{cgroup}/memory.stat", f"anon 1\nactive_file {200 * MIB}")
            self.write(f"{cgroup}/cpu.stat", "usage_usec 1500000")
            self.write(f"{cgroup}/cpu.max", "max 100000")

    def write(self, name: str, content: object) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(f"{content}\n")

    def quadlet(self, unit: str, options: str = "") -> None:
        self.write(
            f"generator/{unit}",
            "[Unit]\nSourcePath=/etc/x.container\n\n[X-Container]\nImage=nginx\n\n[Service]\n"
            f"ExecStart=/usr/bin/podman run --rm --cgroups=split -d {options} nginx",
        )

    def call(self, *argv: str) -> Any:
        assert main(argv) == 0
        return json.loads(self._capsys.readouterr().out)

    def error(self, *argv: str) -> str:
        assert main(argv) == 1
        assert self.updates == []
        assert not any("set-property" in command for command in self.commands)
        return self._capsys.readouterr().err

    def run(self, argv: Sequence[str], **_: object) -> proc.Completed:
        self.commands.append(" ".join(argv))
        for name, _equals, value in (word.partition("=") for word in argv):
            if name == "MemoryMax":
                self.properties[name] = int(value) if value.isdigit() else INFINITY
                self._enforce(f"{WEB_CGROUP}/memory.max", value)
            elif name == "CPUQuota":
                quota = int(value[:-1]) * 10_000 if value else INFINITY
                self.properties["CPUQuotaPerSecUSec"] = quota
                self._enforce(f"{WEB_CGROUP}/cpu.max", f"{quota if value else 'max'} 1000000")
        ports = [{"Internal": 80, "External": 8080}]
        web = {"Id": "web", "ActiveState": "active", "SubState": "running", "Ports": ports}
        return proc.Completed(tuple(argv), 0, json.dumps({"Containers": [web]}).encode(), b"", 0)

    async def status(self, names: Iterable[str]) -> dict[str, manager.UnitStatus]:
        return {name: manager.UnitStatus("loaded", "inactive", "dead") for name in names}

    async def get(self, _unit: str, key: str, _interface: str) -> int:
        return self.properties[key]

    def update(self, resources: dict[str, Any]) -> None:
        self.updates.append(resources)
        if memory := resources.get("memory"):
            self.host_config |= {"Memory": memory["limit"], "MemorySwap": memory["swap"]}
            self._enforce(f"{PLAIN_CGROUP}/container/memory.max", memory["limit"])
        if cpu := resources.get("cpu"):
            self.host_config |= {"CpuQuota": cpu["quota"], "CpuPeriod": cpu["period"]}

    def _enforce(self, name: str, value: object) -> None:
        if self.enforces:
            self.write(name, value)


@pytest.fixture
def machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Iterator[ContainerHost]:
    found = ContainerHost(tmp_path, capsys)

    class Podman(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            is_list = self.path.endswith("/containers/json?all=true")
            self.reply(found.containers if is_list else {"HostConfig": found.host_config})

        def do_POST(self) -> None:
            found.update(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.reply({"message": "crun failed"}, 201 if found.enforces else 500)

        def reply(self, document: object, status: int = 200) -> None:
            self.wfile.write(f"HTTP/1.1 {status} X\r\n\r\n{json.dumps(document)}".encode())

    @asynccontextmanager
    async def connected() -> AsyncIterator[ContainerHost]:
        yield found

    monkeypatch.setattr(cgroups, "ROOT", tmp_path)
    monkeypatch.setattr(quadlets, "GENERATED", tmp_path / "generator")
    monkeypatch.setattr(quadlets, "GEAR_DEFINITIONS", tmp_path / "gear")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(proc, "run", found.run)
    monkeypatch.setattr(manager, "connected", connected)
    with (
        tempfile.TemporaryDirectory(dir="/tmp") as short,  # A socket's path has at most 107 bytes.
        socketserver.UnixStreamServer(f"{short}/podman", Podman) as server,
    ):
        monkeypatch.setattr(podman, "SOCKET", Path(short, "podman"))
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield found
        server.shutdown()


def test_the_list_joins_services_and_containers(machine: ContainerHost) -> None:
    db, plain, web = machine.call("list")["containers"]
    assert (db["name"], db["manager"], db["state"], db["usage"]) == (
        "db",
        "Quadlet",
        "stopped",
        None,
    )
    assert (plain["manager"], plain["limits_in"], plain["lasting"]) == ("podman", "podman", True)
    assert (web["name"], web["container"], web["ports"]) == ("web", "ctr-web", ["8080 → 80"])
    assert web["usage"] == {
        "memory": 100 * MIB,
        "cpu_seconds": 1.5,
        "oom_kills": None,
        "limits": {"memory": None, "cpus": None},
        "slice": "container-small.slice",
        "slice_memory": 512 * MIB,
    }


def test_services_are_listed_without_podman(machine: ContainerHost) -> None:
    podman.SOCKET.unlink()
    found = machine.call("list")
    assert [row["name"] for row in found["containers"]] == ["db", "web"]
    assert found["errors"][0]["hint"].endswith("systemctl start podman.socket")


def test_2000_services_need_one_command(machine: ContainerHost) -> None:
    for number in range(2000):
        machine.quadlet(f"worker@{number}.service")
    assert len(machine.call("list")["containers"]) == 2003
    assert machine.commands == ["gear list-units --all --json"]


def test_the_limits_of_a_service_are_stored_in_its_unit(machine: ContainerHost) -> None:
    found = machine.call("limits", WEB, "--memory= 0.25 GiB", "--cpus=.29")
    assert found == {"memory": 256 * MIB, "cpus": 0.29, "warnings": []}
    assert machine.commands[-1].endswith(
        f"set-property -- {WEB} MemoryMax={256 * MIB} CPUQuota=29%"
    )
    assert machine.call("limits", WEB, "--memory=") == {**found, "memory": None}
    assert machine.updates == []


def test_the_limits_of_a_container_are_stored_in_podman(machine: ContainerHost) -> None:
    found = machine.call("limits", PLAIN, "--memory=128M")
    assert found == {"memory": 128 * MIB, "cpus": None, "warnings": []}
    assert machine.call("limits", PLAIN, "--memory=none", "--cpus=") == {**found, "memory": None}
    assert machine.updates == [
        {"memory": {"limit": 128 * MIB, "swap": 256 * MIB}},
        {"memory": {"limit": -1, "swap": -1}, "cpu": {"quota": 0, "period": 100000}},
    ]
    assert machine.commands[-1].endswith(f"--runtime -- libpod-{PLAIN}.scope CPUQuota=")


def test_limits_that_podman_cannot_apply_are_taken_back(machine: ContainerHost) -> None:
    machine.call("limits", PLAIN, "--memory=200M")
    before, machine.enforces = dict(machine.host_config), False
    assert main(["limits", PLAIN, "--memory=128M"]) == 1
    assert machine.host_config == before


def test_gears_kept_container_gets_its_limits_at_once(machine: ContainerHost) -> None:
    (machine.root / "generator" / WEB).unlink()
    machine.write("gear/ctr-web.sh", "image=nginx")
    machine.write(f"container.slice/libpod-{'a' * 64}.scope/cgroup.events", "populated 1")
    machine.containers.append({**machine.containers[0], "Id": "d", "Names": ["gear-holds-1"]})
    assert [row["name"] for row in machine.call("list")["containers"]] == ["db", "plain", "web"]
    assert machine.call("limits", WEB, "--memory=1G")["memory"] == 1 << 30
    assert machine.commands[-2].endswith(f"set-property -- {WEB} MemoryMax={1 << 30}")
    assert machine.commands[-1].endswith(f"-- libpod-{'a' * 64}.scope MemoryMax={1 << 30}")


def test_podman_gets_no_limit_without_its_controller(machine: ContainerHost) -> None:
    machine.write("cgroup.controllers", "cpu")
    assert "no memory controller" in machine.error("limits", PLAIN, "--memory=200M")


def test_a_container_without_swap_gets_none(machine: ContainerHost) -> None:
    machine.host_config |= {"Memory": 200 * MIB, "MemorySwap": 200 * MIB}
    machine.call("limits", PLAIN, "--memory=1g")
    assert machine.host_config["MemorySwap"] == 1024 * MIB


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("--memory=256", "is not a memory size"),
        ("--memory=-1G", "is not a memory size"),
        ("--memory=1G CPUQuota=1%", "is not a memory size"),
        ("--memory=99999999999T", "is too large"),
        ("--memory=0M", "cannot start with less than 32 MiB"),
        ("--memory=64M", "web uses 100 MiB now"),
        ("--cpus=0", "is not a number of CPUs"),
        ("--cpus=nan", "is not a number of CPUs"),
        ("--cpus=0.001", "is not a number of CPUs"),
    ],
)
def test_bad_limits_change_nothing(machine: ContainerHost, option: str, message: str) -> None:
    assert message in machine.error("limits", WEB, "--cpus=1", option)


def test_only_listed_units_can_be_limited(machine: ContainerHost) -> None:
    assert "no longer exists" in machine.error("limits", "other.service", "--memory=1G")


def test_a_limit_below_the_current_use_can_be_forced(machine: ContainerHost) -> None:
    assert machine.call("limits", WEB, "--memory=64M", "--force")["memory"] == 64 * MIB


def test_limits_that_do_not_count_are_named(machine: ContainerHost) -> None:
    def warning(key: str, size: str) -> str:
        (text,) = machine.call("limits", key, f"--memory={size}")["warnings"]
        return str(text)

    assert "container-small.slice together get only 512 MiB" in warning(WEB, "1G")
    machine.containers[0]["AutoRemove"] = True
    assert "removed when it stops" in warning(PLAIN, "1G")
    machine.enforces = False
    assert "the kernel does not enforce them" in warning(WEB, "200M")
    machine.quadlet("db.service", "--memory=64m")
    assert "/etc/x.container also passes limits" in warning("db.service", "200M")


def test_a_unit_that_does_not_contain_its_container_is_not_limited(machine: ContainerHost) -> None:
    machine.quadlet("db.service", "--cgroups=no-conmon")
    assert "outside the unit's cgroup" in machine.error("limits", "db.service", "--memory=1G")

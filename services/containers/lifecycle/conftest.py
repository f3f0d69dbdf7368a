"""A host in a temporary directory, whose systemd and podman are simulated."""

import itertools
import json
import os
import re
from contextlib import contextmanager
from hashlib import sha256
from types import SimpleNamespace

import pytest

from services.containers.cli.__main__ import main
from services.containers.host import mounts, network, paths, systemd
from services.containers.lifecycle import handover, health, operations
from services.containers.links import runtime as links
from services.containers.trust import admission
from services.lib import proc


def _stat(*words):
    return "overlayfs\n" if words[-1].startswith("/etc") else "ext2/ext3\n"


class Host:
    """An image's name decides how it behaves: `crash` exits, `deaf` does not listen, and `sick`
    fails its health check."""

    def __init__(self, root, capsys):
        self.root, self._capsys = root, capsys
        self.reset()

    def reset(self):
        self.images, self.registry, self.pinned, self.volumes = {}, {}, set(), set()
        self.loaded, self.active, self.running, self.busy_ports = {}, set(), {}, set()
        self.events, self.configs, self.holds, self.journal = [], {}, {}, ""
        self.networks, self.mount_points = {}, set()
        self.before_start = lambda unit: None
        for name in ("web:1", "web:2", "crash", "deaf", "sick"):
            self.images[name] = sha256(name.encode()).hexdigest()
        self.names = {image_id: name for name, image_id in self.images.items()}

    def gear(self, line, *words, status=0):
        """Run a command, and return its output, or its first error line if it must fail."""
        code = main([*line.split(), *words])
        out, self.stderr = self._capsys.readouterr()
        assert code == status, self.stderr
        errors = [text for text in self.stderr.splitlines() if text.startswith("error: ")]
        return errors[0] if errors else out

    def image_of(self, name):
        return self.running.get(name, (None,))[0]

    def variables_of(self, name):
        return self.running[name][1]

    def held(self):
        """Return the images and volumes that no `prune` removes."""
        return set().union(*self.holds.values())

    def snapshot(self):
        files = {
            path: path.readlink() if path.is_symlink() else path.read_text()
            for path in self.root.rglob("*")
            if not path.is_dir() and path.suffix not in (".lock", ".slice")
        }
        state = (self.running, self.active, self.loaded, self.pinned, self.volumes)
        return files, *(part.copy() for part in state)

    def reboot(self):
        self.active, self.running = set(), {}
        self._reload()
        for unit, text in self.loaded.items():
            enabled = (self.root / "etc/systemd/system/sockets.target.wants" / unit).is_symlink()
            if enabled or "WantedBy=multi-user.target" in text:
                self._start(unit)

    def run(self, argv, check=True, **options):
        program = {"systemctl": self._systemctl, "podman": self._podman, "stat": _stat}.get(argv[0])
        output = program(*argv[1:]) if program else self.journal
        if output is None and check:
            raise proc.ProgramFailed(argv, 1, "failed")
        stderr = b"Error: manifest unknown" if output is None else b""
        return proc.Completed(argv, int(output is None), (output or "").encode(), stderr, 0)

    def _reload(self):
        self.loaded = {
            path.name.replace(".container", ".service"): path.read_text()
            for pattern in ("*/containers/systemd/ctr-*", "etc/systemd/system/ctr-*")
            for path in self.root.glob(pattern)
        }

    def _start(self, unit):
        self.before_start(unit)
        self.active.add(unit)
        if image := re.search("^Image=sha256:(.*)", self.loaded[unit], re.MULTILINE):
            name = unit.removeprefix("ctr-").removesuffix(".service")
            variables = (self.root / f"var/lib/gear/variables/{name}.env").read_text()
            self.running[name] = self.names[image[1]], variables
            self.volumes.update(re.findall("--volume=([^/:]+):", self.loaded[unit]))
            self.events.append(f"start {name}")

    def _systemctl(self, verb, *words):
        units = [word for word in words if not word.startswith("-")]
        if verb == "is-active":
            return " ".join("active" if unit in self.active else "inactive" for unit in units)
        if verb == "daemon-reload":
            self._reload()
        for unit in units:
            if verb == "restart" or (verb == "start" and unit not in self.active):
                self._start(unit)
            elif verb == "stop":
                self.active.discard(unit)
                self.running.pop(unit.removeprefix("ctr-").removesuffix(".service"), None)
                self.events.append(f"stop {unit}")
        return ""

    def _podman(self, *words):
        match words:
            case "image", "inspect", name:
                image_id = name if name in self.names else self.images.get(name)
                return image_id and json.dumps(
                    [{"Id": image_id, "Config": self.configs.get(name, {})}]
                )
            case "image", "mount", _:
                return str(self.root / "image")
            case "pull", _, name:
                return self.registry.get(name.removeprefix("docker://"))
            case "tag", image_id, name if name.endswith(":latest"):
                self.images[name] = image_id
            case "ps", "--all", *_:
                return "\n".join(self.holds)
            case "create", _, name, *options, image_id:
                volumes = re.findall("--volume=([^:]+):", " ".join(options))
                self.holds[name.removeprefix("--name=")] = {image_id, *volumes}
            case "rm", "--ignore", *names:
                self.holds = {name: held for name, held in self.holds.items() if name not in names}
            case "pod", "rm", *_:
                self.holds = {}
            case "run", *options:
                self.events.append(f"run {options[-1]}")
                return None if options[-1] == "false" else ""
            case "tag", image_id, _:
                self.pinned.add(image_id)
            case "untag", image_id, _:
                self.pinned.discard(image_id)
            case "images", *_:
                return "\n".join(self.pinned)
            case "volume", "ls", _:
                return "\n".join(self.volumes)
            case "volume", "rm", *names:
                if self.held().intersection(names):
                    return None
                self.volumes.difference_update(names)
            case "network", "ls", _:
                listed = self.networks.items()
                return json.dumps(
                    [{"name": name, "driver": "macvlan", "internal": flag} for name, flag in listed]
                )
            case "container", "inspect", *_:
                return "10.88.0.2"
            case "healthcheck", "run", name:
                units = (unit for unit, text in self.loaded.items() if f"Name={name}\n" in text)
                owner = next(units, name).removeprefix("ctr-").removesuffix(".service")
                return None if self.image_of(owner) == "sick" else ""
        return ""


@pytest.fixture
def host(tmp_path, monkeypatch, capsys):
    host = Host(tmp_path, capsys)

    def process_of(name):
        return 0 if host.image_of(name) in (None, "crash") else name

    def states(units):
        up, down = ("loaded", "active", "running"), ("loaded", "inactive", "dead")
        return {unit: systemd.UnitState(*(up if unit in host.active else down)) for unit in units}

    @contextmanager
    def applied(rules):
        host.events.append("divert" if "dnat" in rules else "hold")
        try:
            yield
        finally:
            host.events.append("release")

    for module, name, value in (
        (paths, "ROOT", tmp_path),
        (proc, "run", host.run),
        (mounts, "mount_points", lambda: list(host.mount_points)),
        (os, "fsync", lambda descriptor: None),
        (os, "geteuid", lambda: 0),
        (network, "process_of", process_of),
        (network, "listening_ports", lambda pid: set() if host.image_of(pid) == "deaf" else {80}),
        (network, "is_port_free", lambda port, *_: port not in host.busy_ports),
        (network, "busy_ports", lambda pid: set()),
        (network, "has_nftables", lambda: True),
        (systemd, "states", states),
        (health, "SETTLE_S", 0),
        (handover, "DRAIN_S", 0),
        (handover, "_applied", applied),
        (links, "prepare", lambda: None),
        (links, "_resolves", lambda name, port: name != "unknown"),
        (links, "attach", lambda name, wanted: host.events.append(f"link {len(wanted)}")),
        (admission, "admit", lambda image: None),
        (admission, "warnings", list),
        (operations, "DELETE_HOOKS", ()),
    ):
        monkeypatch.setattr(module, name, value)
    return host


@pytest.fixture
def _quick_clock(monkeypatch):
    """Let a health check's timeout pass without waiting."""
    now = itertools.count()
    clock = SimpleNamespace(monotonic=lambda: next(now), time=lambda: 0, sleep=lambda _: None)
    monkeypatch.setattr(health, "time", clock)


@pytest.fixture
def _ctrl_c_while_waiting(_quick_clock):
    """Press Ctrl-C once, when a container has first failed its checks."""

    def interrupt(seconds):
        health.time.sleep = lambda _: None
        raise KeyboardInterrupt

    health.time.sleep = interrupt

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
from services.containers.host import mounts, network, paths, supervisor, systemd
from services.containers.lifecycle import handover, health, operations
from services.containers.links import runtime as links
from services.containers.trust import admission
from services.lib import proc
from services.lib.machine import unused_images


def _stat(*words):
    return "overlayfs\n" if words[-1].startswith("/etc") else "ext2/ext3\n"


class Host:
    """An image's name decides how it behaves: `crash` exits, `deaf` does not listen, and `sick`
    fails its health check."""

    def __init__(self, root, capsys):
        self.root = root
        self._capsys = capsys
        self.reset()

    def reset(self):
        self.images = {}
        self.registry = {}
        self.pinned = set()
        self.volumes = set()
        self.loaded = {}
        self.active = set()
        self.running = {}
        self.busy_ports = set()
        self.events = []
        self.configs = {}
        self.holds = {}
        self.journal = ""
        self.containers = {}
        self.serials = itertools.count()
        self.networks = {}
        self.mount_points = set()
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

    def definition(self, name):
        """Return a container's definition, given its name or its unit's."""
        name = name.removeprefix("ctr-").removesuffix(".service")
        return (self.root / f"etc/containers/gear/ctr-{name}.sh").read_text()

    def is_enabled(self, unit):
        return bool(self._links(unit))

    def _links(self, unit):
        return [
            link for link in self.root.glob("etc/systemd/system/*.wants/*") if link.name == unit
        ]

    def docker_stop(self, name):
        """Do what a unit does when its owner has stopped the container."""
        self._systemctl("stop", f"ctr-{name}.service")
        for link in self._links(f"ctr-{name}.service"):
            link.unlink()

    def held(self):
        """Return the images and volumes that no `prune` removes."""
        return set().union(*self.holds.values())

    def snapshot(self):
        files = {
            path: path.readlink() if path.is_symlink() else path.read_text()
            for path in self.root.rglob("*")
            if not path.is_dir()
            and path.suffix not in (".lock", ".slice", ".target", ".conf")
            and path.name != supervisor.SCRIPT.name
        }
        state = (self.running, self.active, self.loaded, self.pinned, self.volumes)
        return files, *(part.copy() for part in state)

    def reboot(self):
        self.active = set()
        self.running = {}
        self._reload()
        for unit in self.loaded:
            if self.is_enabled(unit):
                self._start(unit)

    def run(self, argv, check=True, **options):
        program = {
            "systemctl": self._systemctl,
            "podman": self._podman,
            "stat": _stat,
            "sh": self._sh,
        }.get(argv[0])
        output = program(*argv[1:]) if program else self.journal
        if output is None and check:
            raise proc.ProgramFailed(argv, 1, "failed")
        stderr = b"Error: manifest unknown" if output is None else b""
        return proc.Completed(argv, int(output is None), (output or "").encode(), stderr, 0)

    def _reload(self):
        self.loaded = {
            path.name: path.read_text()
            for path in self.root.glob("etc/systemd/system/ctr-*")
            if path.is_file()
        }

    def _sh(self, *words):
        """Mock the verbs of `supervisor.SCRIPT` that gear runs itself."""
        if words[:2] == (str(supervisor.SCRIPT), "create"):
            self._create(words[2])
        elif words[:2] == (str(supervisor.SCRIPT), "remove"):
            self.containers.pop(words[2], None)
            paths.real(paths.CREATED / words[2]).unlink()
        return self.journal

    def _create(self, name):
        """Give a container a new serial number if its settings or its variables have changed."""
        text = self.definition(name)
        variables = (self.root / f"var/lib/gear/variables/{name}.env").read_text()
        settings = re.findall("(?m)^settings=(.*)", text)[0], variables
        if self.containers.get(name, (None,))[0] != settings:
            self.containers[name] = settings, next(self.serials)
        self.volumes.update(re.findall("--volume=([^/:]+):", text))
        paths.make_directory(paths.CREATED)
        paths.real(paths.CREATED / name).touch()
        return self.names[re.findall("(?m)^image_id=(.*)", text)[0]], variables

    def _start(self, unit):
        name = unit.removeprefix("ctr-").removesuffix(".service")
        try:
            self.before_start(unit)
        finally:
            paths.real(paths.checked_file(name)).unlink(missing_ok=True)
        self.active.add(unit)
        if f" start {name}\n" in self.loaded.get(unit, ""):
            self.running[name] = self._create(name)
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
            case "images", "--no-trunc", *_:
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
            case ("healthcheck", "run", name) | ("exec", name, *_):
                owners = (
                    own for own in self.running if f"container={name}\n" in self.definition(own)
                )
                return None if self.image_of(next(owners, name)) == "sick" else ""
            case "ps", "--format={{.Names}} {{.Status}}", "--all":
                return "".join(
                    f"ctr-{name} Up ({'unhealthy' if image == 'sick' else 'healthy'})\n"
                    for name, (image, _) in self.running.items()
                )
        return ""


@pytest.fixture
def host(tmp_path, monkeypatch, capsys):
    host = Host(tmp_path, capsys)

    def process_of(name):
        return 0 if host.image_of(name) in (None, "crash") else name

    def states(units):
        up = ("loaded", "active", "running")
        down = ("loaded", "inactive", "dead")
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
        (admission, "admit", lambda image, **_: None),
        (admission, "warnings", list),
        (unused_images, "find", list),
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

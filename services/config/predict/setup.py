"""What the checks examine: a provisioned machine, and the parts of it that the config set up."""

from __future__ import annotations

import re
from functools import cached_property
from pathlib import PurePosixPath

from services.config.apply.reloads import EXTENSION_DIRECTORIES
from services.config.predict.intent import Intent
from services.config.predict.inventory import UNKNOWN
from services.config.predict.simulation import Simulation
from services.config.predict.unit_files import UnitFiles
from services.lib.release import extension_names

_MAX_TEXTS = 4 << 20
"""The total size of the texts that are examined, which bounds the time of a check."""
_MAX_LINE = 4096
_CODE = re.compile(r"/systemd/|/tmpfiles\.d/|/bin/|\.(?:sh|service|ya?ml)$")
_COMMENT = re.compile(r"^[ \t]*(?:#|Description=).*", re.MULTILINE)
_USE = re.compile(
    r"^[ \t]*(?:#.*|(?:Description|EnvironmentFile|WorkingDirectory|User|Group)=.*"
    r"|Exec\w+=(?:\S*(?:sh|python3?) +(?=/))?\S+)",
    re.MULTILINE,
)
"""Text that needs something to exist, and so does not create it."""
_INSTALLER = re.compile(r"\|[^|\n]{0,200}\b(?:ba)?sh\b|\btar\s+(?:-?\w*x|-C|--)|\bunzip\s")
"""A command that can create any file: a pipe into a shell, or the unpacking of an archive."""
_DOCKER_NAMES = frozenset({"docker", "docker-flatcar", "containerd-flatcar"})
"""The names in a list of extensions that all mean the docker extension."""
_FROM_COCKPIT = re.compile(r"cockpit(?:\.s(?:ocket|ervice)|-(?:bridge|session|tls|ws).*)")
_FROM_KUBERNETES = re.compile(r"containerd.*|conntrack|ctr|ethtool|kubelet\.service|runc")
_NEVER_IN_EXTENSIONS = re.compile(
    r"systemd-|NetworkManager|nmcli|rpm|ostree|dnf|yum|apt|flatcar-|coreos-|semanage|setsebool|zram-"
)
"""The parts of another system's base, which nobody ships as an extension."""
_BUILT_IN = frozenset({"podman", "python"})
"""Extensions that a config may list, but whose programs are part of the image."""
_FROM_DOCKER = re.compile(r"docker(?:d|-init|-proxy)|containerd.*|ctr|runc|tini.*")


class ProvisionedMachine:
    """A machine after provisioning. `scripts` is the shell code that the config runs later."""

    def __init__(
        self,
        machine: Simulation,
        intent: Intent,
        scripts: str = "",
        kernel_arguments: tuple[str, ...] = (),
    ) -> None:
        self.kernel_arguments = kernel_arguments
        self.machine = machine
        self.intent = intent
        self.scripts = scripts[:_MAX_TEXTS]
        self.units = UnitFiles(machine)
        self.assumed: set[str] = set()
        """The names that the machine lacks, but an unknown extension or installer may provide."""

    @cached_property
    def texts(self) -> dict[str, str]:
        """The text of each of the config's files, without very long lines."""
        texts = {}
        total = 0
        for path in self.intent.paths:
            node = self.machine.node(path)
            if node and node.kind == "file" and total < _MAX_TEXTS:
                lines = self.machine.text(path).split("\n")
                texts[path] = "\n".join(line for line in lines if len(line) <= _MAX_LINE)
                total += len(texts[path])
        return texts

    @cached_property
    def everything(self) -> str:
        """All of the config's texts and scripts."""
        return "\n".join((*self.texts.values(), self.scripts))

    @cached_property
    def words(self) -> frozenset[str]:
        """The words and paths that the config's units and scripts use."""
        return _words(self._code)

    @cached_property
    def code(self) -> dict[str, str]:
        """The units and scripts by path, without comments. `scripts` has the path ""."""
        texts = {
            path: t for path, t in self.texts.items() if t.startswith("#!") or _CODE.search(path)
        }
        return {path: _COMMENT.sub("", text) for path, text in (texts | {"": self.scripts}).items()}

    @cached_property
    def _code(self) -> str:
        return "\n".join(self.code.values())

    @cached_property
    def _actions(self) -> frozenset[str]:
        """The words of the code that may name something that it creates, and their base names."""
        words = _words(_USE.sub("", self._code))
        return words | {word.rpartition("/")[2] for word in words}

    @cached_property
    def _runs_installer(self) -> bool:
        """Whether the config has an `_INSTALLER` command, or downloads an executable .sh file."""
        nodes = ((path, self.machine.node(path)) for path in self.intent.paths)
        programs = (p for p, node in nodes if node and node.mode & 0o100 and p.endswith(".sh"))
        downloaded = any(UNKNOWN in self.machine.content(path) for path in programs)
        return downloaded or _INSTALLER.search(self._code) is not None

    def may_create(self, name: str) -> bool:
        """Return whether a script or unit of the config may create this path, unit or account."""
        path = PurePosixPath(name)
        # The parents down from the second level, such as /opt/app, but neither /opt nor /.
        parents = (str(parent) for parent in path.parents if len(parent.parts) > 2)
        if path.name in self._actions or any(parent in self._actions for parent in parents):
            return True
        if self._runs_installer and path.is_absolute():
            self.assumed.add(path.name)
        return self._runs_installer

    def lacks(self, path: str) -> bool:
        """Return whether nothing exists at `path`, and nothing in the config will put it there."""
        if not self.machine.is_missing(path):
            return False
        real = self.machine.resolve(path)
        if self.machine.is_read_only(real):
            return not self.extension_may_have(real.rpartition("/")[2])
        on_mount = any(str(parent) in self._mount_points for parent in PurePosixPath(real).parents)
        if on_mount or self.may_create(path):
            return False
        # /opt and /usr/local are writable and resolve into /var, but an extension may add to them.
        if self.has_unknown_extension and real.startswith(("/var/opt/", "/var/local/")):
            return not self.extension_may_have(real.rpartition("/")[2])
        return True

    @cached_property
    def _mount_points(self) -> set[str]:
        """The mount points of other file systems, which may come with data."""
        units = re.findall(r"^Where=(\S+)", self.everything, re.MULTILINE)
        table = re.findall(r"^[^#\s]\S*[ \t]+(/\S+)", self.machine.text("/etc/fstab"), re.MULTILINE)
        # Only paths below /mnt and /media resolve into /var, so a dummy name is added.
        return {self.machine.resolve(f"{path}/x").removesuffix("/x") for path in (*units, *table)}

    @cached_property
    def extensions(self) -> set[str]:
        """The names of the published extensions that the machine is to install."""
        names: set[str] = set()
        for path in extension_names.LISTS:
            for word in re.sub("#.*", "", self.machine.text(path)).split():
                name = "docker" if word.lstrip("-") in _DOCKER_NAMES else word.lstrip("-")
                if word.startswith("-"):
                    names.discard(name)
                else:
                    names.add(name)
        return names - _BUILT_IN

    @cached_property
    def _images(self) -> set[str]:
        """The names of the extension images that are on the machine."""
        paths = (path for d in EXTENSION_DIRECTORIES for path in self.machine.glob(f"{d}*"))
        return {p.rpartition("/")[2] for p in paths if self.machine.resolve(p) != "/dev/null"}

    @cached_property
    def has_docker(self) -> bool:
        """Whether Docker Engine runs the containers, and not podman."""
        names = (*self.extensions, *self._images)
        if any(re.match("docker(?![-_](?:buildx|compose))", name) for name in names):
            return True
        return any(
            self.machine.stat(f"{directory}/dockerd")
            for directory in ("/usr/sbin", "/usr/bin", "/opt/bin", "/usr/local/bin")
        )

    @cached_property
    def has_unknown_extension(self) -> bool:
        """Whether the machine gets an extension whose contents cannot be known in advance."""
        names = self.extensions | {image.removesuffix(".raw") for image in self._images}
        # An image named kubernetes usually comes from Flatcar's bakery, and has other contents.
        others = names.difference(extension_names.STANDARD) or "kubernetes.raw" in self._images
        return bool(others) or any(d.rstrip("/") in self.everything for d in EXTENSION_DIRECTORIES)

    def extension_may_have(self, name: str) -> bool:
        """Return whether an extension may provide the program or unit `name`."""
        has_cockpit = "cockpit" in self.extensions or "cockpit.raw" in self._images
        if (
            (self.has_docker and _FROM_DOCKER.fullmatch(name) is not None)
            or (has_cockpit and _FROM_COCKPIT.fullmatch(name) is not None)
            or ("kubernetes" in self.extensions and _FROM_KUBERNETES.fullmatch(name) is not None)
        ):
            return True
        if not self.has_unknown_extension or _NEVER_IN_EXTENSIONS.match(name):
            return False
        self.assumed.add(name)
        return True


def _words(text: str) -> frozenset[str]:
    return frozenset(word.rstrip("/.") for word in re.findall(r"[\w./@+\\-]+", text))

"""Translates the `volumes`, `secrets` and `configs` of a Compose service into gear's mounts.

For example, in the project /srv/shop, `./html:/www:ro` becomes `/srv/shop/html:/www:ro`, and
`data:/db` becomes `shop_data:/db`.

The project's files exist only on the machine that runs the command, while the service may run on
another host. So `Storage` also notes two things. A small read-only file such as ./nginx.conf can be
copied to that host. A directory such as ./html is not copied, and if it has files here, the service
must not start on an empty ./html there.
"""

from __future__ import annotations

import base64
import os
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from services.containers.api.errors import Invalid
from services.containers.deploy.compose.document import Value
from services.containers.deploy.description import MountedFile
from services.containers.deploy.local_files import LocalFiles
from services.containers.host.storage import RUNTIME_TREES, is_system_path
from services.containers.model import settings
from services.containers.model.container import normal_path, parse_volumes

_MAX_CARRIED_BYTES = 64 * 1024
"""The size up to which a read-only file of the project is copied to another host."""


_PROPAGATION = ("rslave", "slave", "rshared", "shared", "private")
_WITHOUT_EFFECT = ("rw", "cached", "delegated", "consistent", "rprivate", "")


class DeclaredVolume(NamedTuple):
    """An entry of a project's `volumes`."""

    source: str
    """podman's name for it, or the directory that it stands for."""
    is_external: bool = False
    options: tuple[str, ...] = ()
    """Its `driver_opts`, each as `NAME=VALUE`."""


def last_per_target(volumes: Value) -> list[Value]:
    """Return a service's volumes. As in Compose, the last one for a path in the container wins."""
    by_path: dict[str, Value] = {}
    for item in volumes.items():
        with item.collected():
            if not item.is_mapping:
                # The short syntax is `TARGET` or `SOURCE:TARGET[:OPTIONS]`.
                parts = item.text().split(":")
                path = normal_path(parts[1] if len(parts) > 1 else parts[0])
            elif target := item.entries().get("target"):
                path = normal_path(target.text())
            else:
                raise item.error("the volume has no target")
            # An override file replaces a volume on purpose, and gets no warning.
            if path in by_path and by_path[path].file is item.file:
                item.warn(f"the file has two volumes at {path}, and gear mounts this one")
            by_path[path] = item
    return list(by_path.values())


def _file_mode(mode: Value) -> int:
    text = mode.text()
    # As in Compose, an unquoted `mode: 288` is a decimal number, and equals 0440. A mode in
    # quotes or with a leading zero, such as "440" or 0440, is octal.
    is_decimal = mode.is_plain and re.fullmatch(r"[1-9][0-9]{0,2}", mode.written)
    if not (is_decimal or re.fullmatch(r"(0o?)?[0-7]{1,4}", text)):
        raise mode.error(f"{text!r} is not a file mode", "write one like 0440")
    return int(text, 10 if is_decimal else 8)


def _type_options(value: Value, kind: str, fields: Mapping[str, Value]) -> dict[str, Value]:
    """Check a volume's type, and return what is below its keys `bind`, `volume` and `tmpfs`."""
    allowed = {
        "bind": ("create_host_path", "propagation", "selinux"),
        "volume": ("nocopy",),
        "tmpfs": ("size",),
    }
    if kind not in allowed:
        raise value.error(f"gear does not support the type {kind!r}", "use volume, bind or tmpfs")
    return {
        key: option
        for name in allowed
        if name in fields
        for key, option in fields[name].fields(allowed[name]).items()
    }


@dataclass
class Storage:
    """Collects the mounts and the secret files of one container."""

    declared: Mapping[str, DeclaredVolume]
    """The entries of the project's top-level `volumes`."""
    volumes: list[str] = field(default_factory=list)
    tmpfs: list[str] = field(default_factory=list)
    secrets: list[dict[str, Any]] = field(default_factory=list)
    mounted_files: list[MountedFile] = field(default_factory=list)
    """The mounted files of which another host gets a copy."""
    create_paths: list[str] = field(default_factory=list)
    """The directories that the host creates if they are missing."""
    filled_paths: list[str] = field(default_factory=list)
    """The project's directories that have files on this machine."""
    mount_options: list[str] = field(default_factory=list)
    """Each is `PATH:OPTION` for a path in the container, such as `/www:rslave`."""
    volume_options: list[str] = field(default_factory=list)
    """Each is `VOLUME:NAME=VALUE` for a driver option, such as `shop_data:type=nfs`."""

    def add_volume(self, value: Value) -> None:
        with value.located():
            if value.is_mapping:
                self._add_long(value)
                return
            source = ""
            target = value.text()
            options = ["rw"]
            if ":" in target:
                source, target, *rest = target.split(":", 2)
                options = rest[0].split(",") if rest else options
                if not source:
                    raise value.error("the volume has no source before its ':'")
            is_bind = source.startswith((".", "/", "~"))
            self._add_options(value, target, set(options) - {"ro"}, is_bind=is_bind)
            if is_bind:
                self._bind(
                    value.file.neighbours, source, target, read_only="ro" in options, create=True
                )
            else:
                self._add(self._named(value, source), target, read_only="ro" in options)

    def add_file(self, value: Value, kind: str, declared: Mapping[str, Value]) -> None:
        """Add an element of `secrets` or of `configs`.

        `kind` is "secrets" or "configs", and `declared` is the top-level section of that name.

        An entry that is declared with `file` is bind-mounted, as in Compose. It becomes a podman
        secret instead if the service sets `uid`, `gid` or `mode`. So does an entry that is declared
        with `content` or `environment`.
        """
        keys = ("source", "target", "uid", "gid", "mode")
        fields = value.fields(keys) if value.is_mapping else {"source": value}
        name = fields["source"].text() if "source" in fields else ""
        if name not in declared:
            raise value.error(f"{name!r} is not among the {kind} at the top of the file")
        target = fields["target"].text() if "target" in fields else name
        path = settings.secret_path(target if kind == "secrets" else f"/{target.lstrip('/')}")
        self._drop_file(path)
        file = declared[name].entries().get("file")
        if file and fields.keys().isdisjoint(("uid", "gid", "mode")):
            source = file.file.neighbours.path(file.text())
            if os.path.isfile(source):
                # This call only reports the other keys: `name` and `labels` get a warning.
                declared[name].fields(("file",), ("name", "labels"))
                self._add(str(source), path, read_only=True)
                self.mounted_files.append(MountedFile(str(source), path, is_secret=True))
                return
        secret: dict[str, Any] = {
            "Name": path,
            "Data": base64.b64encode(self._content(declared[name])).decode(),
            **{key.title(): fields[key].integer() for key in ("uid", "gid") if key in fields},
        }
        if mode := fields.get("mode"):
            secret["Mode"] = _file_mode(mode)
        self.secrets.append(secret)

    def _drop_file(self, path: str) -> None:
        """Forget the secret or config that is at a path so far, because a later one replaces it."""
        self.secrets = [secret for secret in self.secrets if secret["Name"] != path]
        self.volumes = [text for text in self.volumes if not text.endswith(f":{path}:ro")]
        self.mounted_files = [file for file in self.mounted_files if file.path != path]

    def _add_options(
        self, value: Value, target: str, options: Collection[str], *, is_bind: bool
    ) -> None:
        """Add a mount's options, as far as they apply to this kind of mount.

        - A bind mount keeps its propagation, such as `rslave`. A named volume keeps `nocopy`.
        - Compose's `z` is accepted and dropped, so it changes no SELinux label.
        - Compose's `Z` on a bind mount becomes podman's `z`, the label that all containers share.
          The files need a new label, because they may still have the private label of a container
          that Compose has run. But podman's `Z` would let `gear run` label them for its own
          temporary container, and lock the service out.
        """
        for option in sorted(set(options).difference(_WITHOUT_EFFECT)):
            if option not in ("z", "Z", "nocopy", *_PROPAGATION):
                value.refuse(
                    f"gear does not support the option {option!r}",
                    "use ro, z, Z, nocopy, or a propagation such as rslave",
                )
            elif option == "Z" and is_bind:
                self.mount_options.append(f"{normal_path(target)}:z")
            elif option in (_PROPAGATION if is_bind else ("nocopy",)):
                self.mount_options.append(f"{normal_path(target)}:{option}")

    def _content(self, value: Value) -> bytes:
        fields = value.fields(("file", "environment", "content"), ("name", "labels"))
        if len(fields) != 1:
            raise value.error("it needs one of file, environment and content")
        ((kind, source),) = fields.items()
        if kind == "file":
            with source.located():
                _, data = source.file.neighbours.secret(source.text())
                return data
        text = source.text() if kind == "content" else source.file.variables.get(source.text())
        if text is None:
            raise source.error(f"the variable {source.text()} is not set")
        return text.encode(errors="surrogateescape")

    def _add_long(self, value: Value) -> None:
        """Add a volume in Compose's long syntax, which is a mapping."""
        keys = ("type", "source", "target", "read_only", "bind", "volume", "tmpfs", "consistency")
        fields = value.fields(keys)
        kind, source, target = (
            fields[key].text() if key in fields else "" for key in ("type", "source", "target")
        )
        read_only = "read_only" in fields and fields["read_only"].flag()
        options = _type_options(value, kind, fields)
        words = [options[key].text() for key in ("propagation", "selinux") if key in options]
        if "nocopy" in options and options["nocopy"].flag():
            words.append("nocopy")
        self._add_options(value, target, words, is_bind=kind == "bind")
        if kind == "tmpfs":
            size = (
                [f"size={settings.parse_size(options['size'].text())}"] if "size" in options else []
            )
            self.tmpfs.append(f"{target}:{','.join(['ro' if read_only else 'rw', *size])}")
        elif kind == "volume":
            self._add(self._named(value, source), target, read_only)
        elif source:
            create = "create_host_path" in options and options["create_host_path"].flag()
            self._bind(value.file.neighbours, source, target, read_only, create=create)
        else:
            raise value.error("a bind mount needs a source")

    def _named(self, value: Value, name: str) -> str:
        """Return the source of a declared volume, and note its driver options.

        An anonymous volume has an empty `name`, and gets an empty source. gear names it later.
        """
        if name and name not in self.declared:
            raise value.error(f"{name!r} is not among the volumes at the top of the file")
        volume = self.declared.get(name, DeclaredVolume(""))
        self.volume_options += (f"{volume.source}:{option}" for option in volume.options)
        return volume.source

    def _bind(
        self, files: LocalFiles, source: str, target: str, read_only: bool, *, create: bool
    ) -> None:
        """Add a bind mount. With `create`, the host makes the directory if it is missing.

        A missing path is made only for writing, because nothing else tells that a directory is
        meant. A path of the system is not made, except in /run, and neither is one that ends in
        .sock. A relative path that exists on this machine, such as ./html, is not made either,
        because an empty directory on another host must not take the place of its files.
        """
        is_in_project = not source.startswith("/")
        path = str(files.path(source)) if is_in_project else source
        is_project_file = is_in_project and os.path.isfile(path)
        is_small = is_project_file and 0 < os.path.getsize(path) <= _MAX_CARRIED_BYTES
        # A copy becomes a podman secret, whose path can have only these characters.
        has_plain_target = re.fullmatch(r"/[\w./@+-]+", target)
        if read_only and is_small and has_plain_target:  # Another host gets a copy of the file.
            self.mounted_files.append(MountedFile(path, normal_path(target)))
        exists_in_project = is_in_project and os.path.exists(path)
        is_system = is_system_path(os.path.normpath(path)) and not path.startswith(RUNTIME_TREES)
        if create and not (read_only or is_system or exists_in_project or path.endswith(".sock")):
            self.create_paths.append(os.path.normpath(path))
        if is_in_project:
            with suppress(OSError):
                if any(entry.is_file(follow_symlinks=False) for entry in list(os.scandir(path))):
                    self.filled_paths.append(path)
        self._add(path, target, read_only)

    def _add(self, source: str, target: str, read_only: bool) -> None:
        text = ":".join(filter(None, (source, target, "ro" if read_only else "")))
        if "," in text:
            raise Invalid(f"the volume {text!r} has a comma")
        parse_volumes([text])  # Raises an error if gear cannot use the volume.
        self.volumes.append(text)

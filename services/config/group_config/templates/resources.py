"""Reads confd's template resources from the files of a config.

A *resource* is a TOML file in /etc/confd/conf.d. It names a template (`src`), the keys that the
template may read, and the file to render (`dest`).
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from services.config import writable_paths
from services.config.desired import File, Level
from services.config.errors import ConfigError
from services.config.group_config.templates import syntax
from services.config.group_config.templates.values import TemplateError
from services.config.notice import Notice
from services.config.predict.accounts import is_number
from services.lib.text import toml

RESOURCES = "/etc/confd/conf.d/"
TEMPLATES = "/etc/confd/templates/"
PLACEHOLDER = re.compile(r"\{\{\s*\.src\s*\}\}")
"""Stands for the new file in `check_cmd`, and for the installed one in `reload_cmd`."""

_MAX_ID = (1 << 32) - 2
_MODE = toml.StringFormat(r"(?:0o?)?[0-7]{3,4}", 'an octal mode such as "0644"')
_COMMAND_FILES = re.compile(
    r"""/(?:etc|run|var/local/lib)/(?:systemd/(?:system|user|[\w-]+-generators)|containers/systemd
        |tmpfiles\.d|sysusers\.d|sysctl|udev/)
    |/etc/(?:sudoers|pam\.d/|profile|bash|environment|ld\.so|passwd|shadow|group|gshadow|fstab
        |ssh/|confd/|fleet/|strake/|coreos/)
    |/var/(?:opt|local)/s?bin/|/var/lib/strake/|.*/\.(?:ssh/|bash|profile|config/systemd/)""",
    re.VERBOSE,
)
"""The files that the system itself takes commands or access rights from."""


@dataclass(frozen=True, slots=True)
class Resource:
    """A file that is rendered from keys. The fields are confd's."""

    dest: str
    src: str
    text: str
    """The content of `src`."""
    keys: Sequence[str]
    """The full names of the keys that the template can read, each with all keys below it."""
    prefix: str = ""
    """The start of the keys' names, which the template does not see."""
    mode: int | None = None
    owner: str = "0"
    group: str = "0"
    """Each of these two is a name or a number."""
    check_cmd: str = ""
    reload_cmd: str = ""


def read(files: Sequence[File]) -> tuple[list[Resource], list[Notice]]:
    """Return the valid resources among the files of a config, and the problems."""
    by_path = {file.path: file for file in files}
    found: dict[str, Resource] = {}
    notices: list[Notice] = []
    for path in sorted(p for p in by_path if p.startswith(RESOURCES) and p.endswith(".toml")):
        try:
            resource = _resource(path, by_path)
            if resource.dest in found:
                raise ConfigError(f"{path}: another template also has the dest {resource.dest}")
            notices += _check_template(resource, path)
            found[resource.dest] = resource
        except ConfigError as error:
            text = f"{error.message}: {error.hint}" if error.hint else error.message
            notices.append(Notice(text, (path,), Level.ERROR))
    return list(found.values()), notices


def _text(path: str, files: Mapping[str, File]) -> str:
    file = files[path]
    if not isinstance(file.content, bytes) or file.append:
        raise ConfigError(f"{path} must have its whole content in the config")
    return file.content.decode(errors="surrogateescape").removeprefix("\ufeff")


def _resource(path: str, files: Mapping[str, File]) -> Resource:
    with toml.parse(_text(path, files), path, ConfigError) as document:
        table = document.table("template")
        src = posixpath.normpath(TEMPLATES + table.string("src"))
        if src not in files:
            table.fail(f"the config does not contain {src}")
        prefix = _key(table.string("prefix", toml.ANY, ""))
        mode = table.string("mode", _MODE, "")
        resource = Resource(
            dest=posixpath.normpath(re.sub("/+", "/", table.string("dest"))),
            src=src,
            text=_text(src, files),
            keys=[(prefix + _key(key)) or "/" for key in table.strings("keys")],
            prefix=prefix,
            mode=int(mode, 8) if mode else None,
            owner=_account(table, "owner", "uid"),
            group=_account(table, "group", "gid"),
            check_cmd=table.string("check_cmd", toml.ANY, ""),
            reload_cmd=table.string("reload_cmd", toml.ANY, ""),
        )
        if problem := next(_problems(resource), ""):
            table.fail(problem)
    return resource


def _account(table: toml.Table, name_key: str, number_key: str) -> str:
    if name_key in table and number_key in table:
        table.fail(f"{name_key} and {number_key} exclude each other")
    account = table.string(name_key, default=str(table.integer(number_key, default=0)))
    if account.isdecimal() and not (is_number(account) and int(account) <= _MAX_ID):
        table.fail(f"{account} is not a valid {number_key}")
    return account


def _key(text: str) -> str:
    """Return a key with one slash before each part. The root is ""."""
    return "".join(f"/{part}" for part in text.split("/") if part)


def _problems(resource: Resource) -> Iterator[str]:
    dest = resource.dest
    if not dest.startswith("/") or "\0" in dest:
        yield "dest must be an absolute path"
    if reason := writable_paths.why_unwritable(dest):
        yield f"{dest} cannot be written: {reason}"
    if problem := command_problem(writable_paths.resolve(dest), resource.mode or 0):
        yield problem
    for command in (resource.check_cmd, resource.reload_cmd):
        if "\0" in command:
            yield "a command contains a NUL character"
    if "{{" in PLACEHOLDER.sub("", resource.check_cmd):
        yield "check_cmd can contain no other action than {{.src}}"


def command_problem(path: str, mode: int) -> str:
    """Return why a file must not be a template, or "". `path` is without symbolic links."""
    if mode & 0o111 or _COMMAND_FILES.match(path):
        what = "an executable file" if mode & 0o111 else "a file that grants access or has commands"
        return (
            f"{path} is {what}, so anyone who writes its keys could run commands as root: "
            "render a data file, and let a unit read it"
        )
    return ""


def _check_template(resource: Resource, path: str) -> Iterator[Notice]:
    try:
        template = syntax.parse(resource.text)
    except TemplateError as error:
        line = resource.text.split("\n")[error.line - 1].strip()
        text = f"{resource.src}, line {error.line}: {error.message}"
        yield Notice(text, (resource.src, line), Level.ERROR)
        return
    if resource.dest in resource.check_cmd and not PLACEHOLDER.search(resource.check_cmd):
        text = f"check_cmd in {path} checks the old file: name the new one with {{{{.src}}}}"
        yield Notice(text, (path, "check_cmd"))
    for key in dict.fromkeys(template.literal_keys):
        start = re.split(r"[*?\[]", resource.prefix + key)[0]  # up to the first wildcard
        # The template may read below a listed key, or above one, as `ls "/"` does.
        if not any(
            writable_paths.within(start, listed) or listed.startswith(start)
            for listed in resource.keys
        ):
            text = f"{resource.src} reads {key}, which `keys` in {path} does not include"
            yield Notice(text, (resource.src, key))

"""Validates and converts `kernelArguments`, and the add-ons among `storage.files`.

An *add-on* is a file that adds arguments to the command line of the unified kernel image (UKI).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from services.config.desired import KernelArguments, Transport
from services.config.ignition.content import ContentError, content_of
from services.config.ignition.report import Path, Report
from services.config.kernel import arguments
from services.lib.disk import addon
from services.lib.release import flavors

Object = Mapping[str, Any]


def addon_files(tree: Object) -> list[Object]:
    """Return the entries of `storage.files` that are UKI add-ons."""
    files = tree.get("storage", {}).get("files", ())
    return [file for file in files if arguments.ADDON.fullmatch(file.get("path", ""))]


def check(tree: Object, cmdline: str, report: Report) -> None:
    """Report the arguments that cannot be added or removed, and those that have no effect."""
    section = tree.get("kernelArguments", {})
    fixed = arguments.fixed(cmdline)
    wanted = _words(section, "shouldExist")
    for index, entry in enumerate(section.get("shouldExist", ())):
        path: Path = ("kernelArguments", "shouldExist", index)
        _check_new([word for word in entry.split() if word not in fixed], cmdline, path, report)
    if len(" ".join(wanted)) > arguments.MAX_BYTES:
        report.error(("kernelArguments",), f"the arguments exceed {arguments.MAX_BYTES} bytes")
    for index, entry in enumerate(section.get("shouldNotExist", ())):
        if signed := [word for word in entry.split() if word in fixed and word not in wanted]:
            report.error(
                ("kernelArguments", "shouldNotExist", index),
                f"{' '.join(signed)} cannot be removed from the kernel command line: it is signed; "
                "add an argument that overrides it",
            )
    _check_addons(tree, cmdline, report)


def _check_addons(tree: Object, cmdline: str, report: Report) -> None:
    for file in addon_files(tree):
        path: Path = ("storage", "files", tree["storage"]["files"].index(file))
        try:
            _check_new(addon.arguments_of(_addon(file)).split(), cmdline, path, report)
        except ValueError as error:
            report.error(path, f"{file['path']} cannot be used: {error}")


def convert(tree: Object) -> KernelArguments | None:
    """Convert a valid config. Return None if it says nothing about kernel arguments."""
    section = tree.get("kernelArguments", {})
    result = KernelArguments(
        _words(section, "shouldExist"),
        _words(section, "shouldNotExist"),
        tuple((file["path"].rpartition("/")[2], _addon(file)) for file in addon_files(tree)),
    )
    return None if result == KernelArguments() else result


def _check_new(words: list[str], cmdline: str, path: Path, report: Report) -> None:
    is_metal = flavors.of_command_line(cmdline) == flavors.METAL
    for word in words:
        if reason := arguments.problem(word):
            report.error(path, f"{word} cannot be added to the kernel command line: {reason}")
        elif reason := arguments.why_ignored(word):
            report.warn(path, f"the kernel argument {word} has no effect: {reason}")
        elif effect := arguments.security_warning(word, is_metal=is_metal):
            report.warn(path, f"the kernel argument {word} {effect}")


def _words(section: Object, key: str) -> tuple[str, ...]:
    return tuple(word for entry in section.get(key, ()) for word in entry.split())


def _addon(file: Object) -> bytes:
    try:
        content = content_of(file.get("contents", {}), Transport())
    except ContentError as error:
        raise ValueError(error.message) from error
    if not isinstance(content, bytes) or file.get("append"):
        raise ValueError("the config must contain an add-on whole, as with `local` in Butane")
    return content

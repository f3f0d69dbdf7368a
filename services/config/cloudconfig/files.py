"""Parses the `write_files` section, with the keys of both CoreOS and cloud-init.

An entry is written only if all of it is understood. A key that is dropped could be the one that
holds the content, or that says to append, and the rest of the entry would then destroy a file.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from posixpath import normpath

from services.config import compression, encodings, validators, writable_paths
from services.config.cloudconfig.values import Record, Report
from services.config.desired import File, Remote, Transport
from services.config.downloads import LOCAL
from services.lib.text import yamltext

_PLAIN = frozenset(("", "text/plain", "plain", "utf-8", "utf8"))
_BASE64 = frozenset(("b64", "base64"))
_GZIP = frozenset(("gz", "gzip"))
_ANNOTATION = re.compile(r"comments?|description|notes?|x_.*")
"""Keys that no implementation reads, and that only describe an entry."""
_OCTAL = re.compile(r"0?[0-7]{3,4}")
_HTTP_URL = re.compile(r"https?://[^/\s]\S*", re.IGNORECASE)
_SOURCE_TRANSPORT = Transport(retry_s=15)
"""cloud-init also gives up soon, and uses the inline content."""


class ContentError(Exception):
    """A file's content does not match its encoding, so the whole config is rejected."""


class _SkippedEntryError(Exception):
    """An entry is not understood. The argument is the reason."""


def read(config: Record, report: Report) -> list[File]:
    """Return the valid `write_files` entries, with the deferred ones last.

    Raises:
        ContentError: an entry could not be decoded. It is raised after all entries are checked.
        LimitError: the decompressed content exceeds the budget.
    """
    corrupt = False
    files: list[tuple[bool, File]] = []
    for record, is_cut_off in _with_cut_off(config.records("write_files"), config):
        encoding = record.text("encoding").strip()
        try:
            content = _decoded(record, encoding, report)
        except ValueError:
            report.error(record.line_of("content"), f'content cannot be decoded as "{encoding}"')
            corrupt = True
            continue
        path = _path(record, report)
        mode = _mode(record, report)
        if not path:
            continue
        try:
            _check_understood(record, mode, is_cut_off)
            files.append((record.flag("defer"), _file(record, path, content, mode, report)))
        except _SkippedEntryError as error:
            report.skip(record.line, path, str(error))
    if corrupt:
        raise ContentError
    return [file for _, file in sorted(files, key=lambda item: item[0])]


def _with_cut_off(records: Sequence[Record], config: Record) -> Iterator[tuple[Record, bool]]:
    """Yield each entry, and whether a stray dash or wrong indentation cut off some of its keys.

    A stray dash before `content:`, for example, starts a new entry, which has keys but no `path`.
    """
    for index, record in enumerate(records):
        if index + 1 < len(records):
            following = records[index + 1]
            is_cut_off = bool(following.values) and "path" not in following.lines
        else:  # the keys of the last entry would be at the top level
            is_cut_off = any(
                key in config.unclear_fields for key in ("append", "content", "source")
            )
        yield record, is_cut_off


def _check_understood(record: Record, mode: int | None, is_cut_off: bool) -> None:
    """Raise _SkippedEntryError unless every key of the entry can be carried out."""
    unclear_fields = record.unclear_fields | record.record("source").unclear_fields
    for key, unclear in unclear_fields.items():
        if not _ANNOTATION.fullmatch(key):
            raise _SkippedEntryError(unclear.reason)
    if "path" in record.duplicates:
        raise _SkippedEntryError('"path" is given twice: is a "-" missing before the second one?')
    if is_cut_off:
        raise _SkippedEntryError(
            "the keys that follow it seem to belong to it: check dashes and indentation"
        )
    if mode is None:
        raise _SkippedEntryError('"permissions" is not valid')
    if "source" in record.lines and not record.record("source").text("uri").strip():
        raise _SkippedEntryError('"source" has no "uri"')


def _file(record: Record, path: str, inline: bytes, mode: int | None, report: Report) -> File:
    user, separator, group = map(_owner_name, record.text("owner").partition(":"))
    if separator and not group:  # "core:" stands for "core:core"
        group = user
    has_source = "source" in record.values
    content = _source(record, inline, report) if has_source else inline
    if "content" in record.lines and "content" not in record.values and not has_source:
        report.remark(record.line_of("content"), f'"content" has no value, so {path} will be empty')
    file = File(path, content, mode, user, group, once=has_source)
    file = replace(file, own_parents=bool(file.user or file.group))
    if not record.flag("append"):
        return file
    mode = mode if record.text("permissions") else None  # Appending keeps the file's mode.
    return replace(file, content=b"", mode=mode, append=(content,), keep_existing=True, once=True)


def _owner_name(text: str) -> str:
    """Return a user or group name. In cloud-init, `-1` and `none` leave it unchanged."""
    return "" if text.strip().lower() in ("-1", "none") else text.strip()


def _source(record: Record, inline: bytes, report: Report) -> bytes | Remote:
    """Return the download of an entry. `encoding` applies only to the inline fallback."""
    source = record.record("source")
    uri = source.text("uri").strip()
    fallback = inline if "content" in record.values else None
    if uri.startswith((f"{LOCAL}/", "/")):
        return Remote(LOCAL + _normalized(uri.removeprefix(LOCAL)), fallback=fallback)
    if _HTTP_URL.fullmatch(uri):
        headers = tuple(_headers(source))
        return Remote(uri, headers=headers, transport=_SOURCE_TRANSPORT, fallback=fallback)
    reason = '"uri" must be a URL that begins with http://, https:// or file:///'
    if fallback is None:
        raise _SkippedEntryError(reason)
    report.remark(source.line_of("uri"), f'{reason}: "content" is used instead')
    return fallback


def _headers(source: Record) -> Iterator[tuple[str, str]]:
    for node in source.nodes("headers"):
        if not isinstance(node, yamltext.Mapping):
            raise _SkippedEntryError('"headers" must map names to values')
        for entry in node.entries:
            value = entry.value.text.strip() if isinstance(entry.value, yamltext.Scalar) else ""
            name_problem = validators.header_name_problem(entry.key)
            if problem := name_problem or validators.header_value_problem(value):
                raise _SkippedEntryError(problem)
            yield entry.key, value


def _decoded(record: Record, encoding: str, report: Report) -> bytes:
    """Return the decoded content of an entry. Raises ValueError or LimitError."""
    scalar = record.scalar("content")
    kinds = [] if encoding.lower() in _PLAIN else encoding.lower().split("+")
    _warn_of_spelling(record, encoding, kinds, report)
    # Nothing is decoded for an entry that is downloaded, or whose content may be under a bad key.
    if scalar is None and ("source" in record.lines or record.unclear_fields):
        return b""
    data = scalar.content if scalar else b""
    if kinds and kinds[-1] in _BASE64:
        data = encodings.from_base64(data)
        kinds.pop()
    if kinds and kinds[-1] in _GZIP:
        data = compression.gunzip(data, report.budget.content, record.line_of("content"))
        kinds.pop()
    if kinds:
        advice = "want base64, gzip or gzip+base64"
        report.error(record.line_of("encoding"), f"invalid value {encoding}: {advice}")
        raise ValueError("unknown encoding")
    return data


def _warn_of_spelling(record: Record, encoding: str, kinds: list[str], report: Report) -> None:
    is_miscased = encoding != encoding.lower()
    is_alias_of_plain = not kinds and encoding not in ("", "text/plain")
    if is_miscased or is_alias_of_plain:
        interpretation = "+".join(kinds) or "plain text"
        report.warning(
            record.line_of("encoding"), f"invalid value {encoding}: read as {interpretation}"
        )


def _mode(record: Record, report: Report) -> int | None:
    """Parse `permissions`. Return None for an invalid value.

    CoreOS reads any number as octal. A YAML library writes 0644 back as the decimal 420, which is
    how cloud-init reads it. An unquoted number is read as decimal if only that gives a reasonable
    mode. Anything else is read as octal.
    """
    scalar = record.scalar("permissions")
    line = record.line_of("permissions")
    if scalar is None or not scalar.text:
        return 0o644
    text = scalar.text.strip().replace("0o", "0", 1)
    octal = int(text, 8) if _OCTAL.fullmatch(text) else None
    may_be_decimal = re.fullmatch("[1-9][0-9]{2}", text) and validators.is_plausible_mode(int(text))
    may_be_octal = octal is not None and validators.is_plausible_mode(octal)
    if may_be_decimal and not may_be_octal:
        usual = f'"0{int(text):o}"'
        if scalar.plain:
            report.remark(
                line, f"permissions {text} is read as decimal, the mode {usual}: write that"
            )
            return int(text)
        if octal is not None:
            report.remark(line, f"unreasonable mode 0{text}: did you mean {usual}?")
    elif may_be_decimal and scalar.plain:
        report.remark(
            line, f'permissions {text} is read as octal: write "0{text}" or "0{int(text):o}"'
        )
    if octal is None:
        report.error(line, f'invalid value {scalar.text}: want an octal mode such as "0644"')
    elif text != scalar.text:
        report.warning(line, f"invalid value {scalar.text}: read as {text}")
    return octal


def _normalized(path: str) -> str:
    return "/" + normpath("/" + path).lstrip("/")


def _path(record: Record, report: Report) -> str:
    """Return the normalized path of an entry, or "" if it is missing or not writable."""
    line = record.line_of("path")
    written = record.text("path").strip()
    if not written:
        report.skip(line, "a file without a path")
        return ""
    directory_problem = "it is the path of a directory" if written.endswith("/") else ""
    if problem := validators.path_length_problem(written) or directory_problem:
        report.skip(line, written[:100], problem)
        return ""
    path = _normalized(written)
    if advice := writable_paths.why_unwritable(path):
        report.error(line, f"file cannot be written to a read-only filesystem: {path}: {advice}")
        return ""
    if reason := writable_paths.why_ignored(path):
        report.remark(line, f"{path} has no effect: {reason}")
    return path

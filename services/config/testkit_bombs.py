"""Small configs that describe very large or very deep ones, for the tests of the limits."""

from __future__ import annotations

import base64
import gzip
import json
from collections.abc import Callable, Sequence
from functools import cache

CLOUD = "#cloud-config\n"
BUTANE = "variant: fcos\nversion: 1.5.0\n"
_IGNITION = '{"ignition":{"version":"3.4.0"},"storage":%s}'
_MEGABYTE = "x y " * 250_000


@cache
def packed(mebibytes: int, byte: bytes = b"\0") -> bytes:
    """Return gzip data of the given decompressed size."""
    return gzip.compress(byte * (1 << 20)) * mebibytes


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _aliases(head: str, entry: str) -> str:
    first = entry % (0, f'&a "{_MEGABYTE}"')
    return head + first + "".join(entry % (number, "*a") for number in range(1, 3000))


def _cloud_files(count: int, mebibytes: int) -> str:
    content = _base64(packed(mebibytes))
    entries = (
        f"- {{path: /etc/f{n}, encoding: gzip+base64, content: {content}}}\n" for n in range(count)
    )
    return f"{CLOUD}write_files:\n{''.join(entries)}"


def _ignition_files(count: int, mebibytes: int) -> str:
    contents = {"compression": "gzip", "source": f"data:;base64,{_base64(packed(mebibytes))}"}
    files = [{"path": f"/etc/f{number}", "contents": contents} for number in range(count)]
    return _IGNITION % json.dumps({"files": files})


def _long_text(character: str) -> bytes:
    return gzip.compress(f'{CLOUD}hostname: "{character}'.encode()) + packed(60, b"x")


def merging(sources: Sequence[str], **more: str) -> str:
    """Return an Ignition config that merges other configs."""
    references = [{"source": source, **more} for source in sources]
    return json.dumps({"ignition": {"version": "3.4.0", "config": {"merge": references}}})


def _embedded(count: int) -> str:
    child = _base64(_ignition_files(1, 20).encode())
    return merging([f"data:a/{number};base64,{child}" for number in range(count)])


def multipart(parts: Sequence[str], headers: str = "") -> str:
    """Return a MIME message whose parts all have the same headers."""
    body = "".join(f"--b\n{headers}\n{part}\n" for part in parts)
    return f"Content-Type: multipart/mixed; boundary=b\n\n{body}--b--\n"


def _nested_mime(depth: int) -> str:
    return "".join(
        f"Content-Type: multipart/mixed; boundary=b{n}x\n\n--b{n}x\n" for n in range(depth)
    )


def _chain(template: str, count: int) -> str:
    return "a0: &a0 {k: v}\n" + "".join(
        f"a{n}: &a{n} {template.replace('*', f'*a{n - 1}')}\n" for n in range(1, count)
    )


BOMBS: dict[str, tuple[Callable[[], str | bytes], str]] = {
    "aliases": (
        lambda: _aliases(f"{CLOUD}write_files:\n", "- {path: /etc/f%d, content: %s}\n"),
        "64 MiB in total",
    ),
    "aliases in Butane": (
        lambda: _aliases(
            f"{BUTANE}storage:\n  files:\n", "  - {path: /etc/f%d, contents: {inline: %s}}\n"
        ),
        "64 MiB in total",
    ),
    "merge keys": (lambda: CLOUD + _chain("{<<: [*, *, *, *]}", 30), "values in total"),
    "depth through aliases": (lambda: BUTANE + _chain("[[[[[*]]]]]", 150), "nested deeper"),
    "gzip files": (lambda: _cloud_files(50, 60), "64 MiB in total"),
    "gzip files in Ignition": (lambda: _ignition_files(50, 60), "64 MiB in total"),
    "gzip files in MIME parts": (lambda: multipart([_cloud_files(1, 20)] * 50), "64 MiB in total"),
    "gzip files in merged configs": (lambda: _embedded(50), "64 MiB in total"),
    "gzip user data": (lambda: packed(3000), "64 MiB"),
    "gzip parts": (
        lambda: multipart(
            [_base64(gzip.compress(b"#!") + packed(20, b"x"))] * 50,
            "Content-Transfer-Encoding: base64\n",
        ),
        "64 MiB in total",
    ),
    "text with an emoji": (lambda: _long_text("\U0001f600"), "16 MiB in total"),
    "text with an escaped emoji": (lambda: _long_text("\\U0001F600"), "16 MiB in total"),
    "text with a curly quote": (lambda: _long_text("\u201c"), "32 MiB in total"),
    "text with an escaped quote": (lambda: _long_text("\\u201c"), "32 MiB in total"),
    "gzip members": (lambda: gzip.compress(b"") * 150_000, "members"),
    "blank lines": (lambda: packed(60, b"\n"), "lines in total"),
    "deep JSON": (lambda: _IGNITION % ("[" * 1500 + "]" * 1500), "nested deeper"),
    "deep YAML": (lambda: f"{CLOUD}a: {'[' * 100_000}", "nest"),
    "deep MIME": (lambda: _nested_mime(1500), "nested deeper"),
    "wide JSON": (lambda: _IGNITION % f"[{'[],' * 1_000_000}0]", "values in total"),
    "wide YAML": (lambda: f"{CLOUD}a: [{'1,' * 1_000_000}]", "values in total"),
    "many names": (lambda: f"{CLOUD}users: {'a,' * 300_000}", "values in total"),
    "many parts": (lambda: multipart(["#!/bin/sh"] * 20_000), "MIME parts"),
    "a long header": (lambda: multipart([""], f'A: b; c="{";" * 100_000}\n'), "headers"),
    "unknown keys": (lambda: CLOUD + "".join(f"k{n}: 1\n" for n in range(20_000)), "unknown"),
    "duplicate keys": (lambda: CLOUD + "runcmd: [a]\n" * 20_000, "duplicate keys"),
}
"""Each config, with a part of the one line that refuses it."""

SLOW: dict[str, Callable[[], str]] = {
    "blank lines around a comment": lambda: "\n" * 200_000 + "# a\n" + "\n" * 200_000,
    "a line of spaces": lambda: " " * 400_000 + "#" + " " * 400_000 + "\n",
    "open placeholders": lambda: f"{CLOUD}hostname: @{'{{__A<%' * 60_000}",
    "an unterminated MIME header": lambda: "content-type: multipart/" + "a" * 400_000,
    "a long number": lambda: f"{CLOUD}coreos: {{fleet: {{verbosity: {'1' * 9000}}}}}",
    "a long mode": lambda: f"{BUTANE}storage: {{files: [{{path: /etc/a, mode: {'1' * 9000}}}]}}",
    "many links": lambda: (
        _IGNITION
        % json.dumps({"links": [{"path": f"/etc/{n}", "target": "a"} for n in range(10_000)]})
    ),
}
"""Configs that an algorithm with quadratic time, or a conversion without a limit, fails on."""

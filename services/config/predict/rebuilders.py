"""Finds a policy for rebuilders that would keep the machine from ever updating, or is ignored.

A *rebuilder* builds a release independently, and signs that it got the same files. The policy says
how many of the rebuilders whose keys the machine has must have done so before it updates. That
number is the setting `KEY` (UPDATE_REBUILDERS) in update.conf. The keys are files in `DIRECTORY`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.notice import Notice, about_file
from services.config.predict.inventory import UNKNOWN
from services.config.predict.setup import ProvisionedMachine
from services.lib.release import rebuilders
from services.lib.release.rebuilders import DIRECTORY, KEY, RebuilderPolicyError
from services.lib.text import textfile

_UPDATE_CONF = "/etc/coreos/update.conf"
_ASSIGNMENT = re.compile(r"""(?:export\s+)?([^\s=]+)\s*=\s*(["']?)(.*?)\2(?:\s+#.*)?""")


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the setting and of the keys."""
    machine = setup.machine
    paths = [path for path in machine.glob(f"{DIRECTORY}/*") if rebuilders.is_key_file(path)]
    try:
        value = _value(machine.text(_UPDATE_CONF))
        required = rebuilders.parse_required("0" if value is None else value)
        _check_keys(setup, paths, required)
    except RebuilderPolicyError as error:
        path = next((key_file for key_file in paths if key_file in error.message), _UPDATE_CONF)
        text = f"the machine will install no update: {error.message}; {error.hint}"
        yield about_file(path, text, "" if path in paths else KEY)
        return
    # Keys without the setting are reported, unless a download or a script may yet provide it.
    is_known = UNKNOWN not in machine.content(_UPDATE_CONF)
    if paths and value is None and is_known and KEY not in setup.everything:
        yield about_file(paths[0], f"{paths[0]} has no effect: set {KEY} in {_UPDATE_CONF}")


def _check_keys(setup: ProvisionedMachine, paths: list[str], required: int) -> None:
    texts = {path.rpartition("/")[2]: _key_text(setup, path) for path in paths}
    if required:  # Only validate the known keys here. Their number is checked next.
        rebuilders.policy(0, {name: text for name, text in texts.items() if text is not None})
    if len(texts) < required and not setup.may_create(f"{DIRECTORY}/NAME.pem"):
        raise rebuilders.too_few(required, len(texts))


def _value(settings: str) -> str | None:
    """Return the value of the setting, if there is one.

    Raises RebuilderPolicyError for a misspelling.
    """
    value = None
    for line in map(str.strip, textfile.normalize(settings).split("\n")):
        match = _ASSIGNMENT.fullmatch(line)
        if match and match[1].upper() in (KEY, rebuilders.SHORT_KEY):
            value = match[3].strip()
        elif not line.startswith(("#", ";")) and rebuilders.is_meant(line):
            raise RebuilderPolicyError(
                f"{_UPDATE_CONF} has the line {line[:60]}", f"did you mean {KEY}=NUMBER?"
            )
    return value


def _key_text(setup: ProvisionedMachine, path: str) -> str | None:
    """Return the text of a key file, or None if a download or a script provides it later.

    Anything but a file gives "", which is not a valid key. Raises RebuilderPolicyError.
    """
    node = setup.machine.stat(path)
    if node is None or node.kind != "file":
        return None if setup.may_create(path) else ""
    data = setup.machine.content(path)
    return None if UNKNOWN in data else textfile.decode(data, path, RebuilderPolicyError)

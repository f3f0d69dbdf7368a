"""Finds units that need `ETCDCTL_API=2`."""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.notice import Notice
from services.config.predict import units
from services.config.predict.inventory import UNKNOWN
from services.config.predict.setup import ProvisionedMachine
from services.lib.machine import etcdctl_hint

_FOR_ALL_UNITS = re.compile(
    rf"^[^#\n]*(?:DefaultEnvironment=|set-environment |/etc/environment).*{etcdctl_hint.VARIABLE}"
    rf"|^[^#\n]*{etcdctl_hint.VARIABLE}.*/etc/environment",
    re.MULTILINE,
)
"""A line that sets `ETCDCTL_API` for the whole machine, so that no unit needs the hint."""
_SHARED_DROP_IN = re.compile(r"/systemd/system/(?:[^/]*-\.)?service\.d/")
"""A drop-in directory that applies to many units, such as service.d or app-.service.d."""


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield a hint for each unit of the config that was evidently written for etcd's v2 API."""

    def read(path: str) -> str | None:
        text = setup.texts.get(path)
        return None if text is None or UNKNOWN.decode() in text else text

    if "etcdctl" not in setup.everything or _FOR_ALL_UNITS.search(setup.everything):
        return
    shared = [text for path, text in setup.texts.items() if _SHARED_DROP_IN.search(path)]
    for file in units.own_files(setup):
        texts = (setup.texts.get(path, "") for path in setup.units.sources(file.unit))
        if advice := etcdctl_hint.hint("\n".join((*texts, *shared)), read):
            yield file.notice(f"{file.unit}: {advice}")

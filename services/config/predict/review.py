"""Runs all checks on a provisioned machine."""

from __future__ import annotations

from itertools import chain, islice

from services.config.notice import Notice
from services.config.predict import (
    bakery,
    commands,
    etcdctl,
    files,
    kernel_features,
    logins,
    mounts,
    network,
    placeholders,
    settings,
    shell_code,
    sshd,
    sudoers,
    units,
)
from services.config.predict.setup import ProvisionedMachine

MAX_PER_CHECK = 50
"""A config with more problems of one kind is generated, and they have one cause."""

_ACCESS = (logins, sshd, sudoers)
_EFFECT = (
    units,
    commands,
    shell_code,
    mounts,
    network,
    files,
    placeholders,
    settings,
    etcdctl,
    bakery,
    kernel_features,
)


def review(setup: ProvisionedMachine, *, access_only: bool = False) -> list[Notice]:
    """Return what will not work. `access_only` limits this to logins and sudo."""
    modules = _ACCESS if access_only else (*_ACCESS, *_EFFECT)
    found = chain.from_iterable(islice(module.check(setup), MAX_PER_CHECK) for module in modules)
    return list({notice.text: notice for notice in found}.values())

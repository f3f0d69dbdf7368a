"""Read how many independent rebuilders must have reproduced a release, and which ones count.

`KEY` in update.conf, as in UPDATE_REBUILDERS=2, says how many must have done so. Their public keys
are files in `DIRECTORY`. If the setting or the keys cannot be read, the `RebuilderPolicy` has an
`error`, and the machine installs nothing.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from services.lib.errors import StrakeError
from services.lib.release import rebuilders
from services.lib.release.rebuilders import DIRECTORY, KEY, RebuilderPolicy, RebuilderPolicyError
from services.update.settings.errors import RebootRestriction
from services.update.settings.host import SettingsHost


def read(
    host: SettingsHost, values: Mapping[str, str], restrictions: Sequence[RebootRestriction]
) -> RebuilderPolicy:
    """Return the policy, given the merged `values` of update.conf and the other sources.

    `restrictions` describe the lines that were not understood. If one of those seems to be meant
    for this setting, such as UPDATE_REBUILDRS=2, the result is a policy with an error.
    """
    for restriction in restrictions:
        if restriction.about_rebuilders:
            return RebuilderPolicy(
                error=RebuilderPolicyError(restriction.cause, restriction.remedy)
            )
    try:
        required = rebuilders.parse_required(values.get(KEY, "0").strip())
        if not required:
            return RebuilderPolicy()
        texts = {name: host.read(f"{DIRECTORY}/{name}") or "" for name in _key_files(host)}
        return rebuilders.policy(required, texts)
    except StrakeError as error:
        return RebuilderPolicy(error=error)


def notes(host: SettingsHost, values: Mapping[str, str], policy: RebuilderPolicy) -> list[str]:
    """Return a line for `strakectl status` if there are rebuilders' keys, but `KEY` is not set."""
    try:
        unused = KEY not in values and not policy.applies and _key_files(host)
    except StrakeError:
        return []
    return [f"the keys in {DIRECTORY} have no effect: set {KEY} in update.conf"] if unused else []


def _key_files(host: SettingsHost) -> list[str]:
    return [name for name in host.names(DIRECTORY) if rebuilders.is_key_file(name)]

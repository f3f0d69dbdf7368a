"""`--feature-gates`, which replaces the experimental switches since etcd 3.6."""

from __future__ import annotations

from collections.abc import Mapping

from services.lib.cli.values import boolean, words

SWITCHES: Mapping[str, str] = {
    "CompactHashCheck": "experimental-compact-hash-check-enabled",
    "InitialCorruptCheck": "experimental-initial-corrupt-check",
    "LeaseCheckpoint": "experimental-enable-lease-checkpoint",
    "LeaseCheckpointPersist": "experimental-enable-lease-checkpoint-persist",
    "StopGRPCServiceOnDefrag": "experimental-stop-grpc-service-on-defrag",
    "TxnModeWriteWithSharedBuffer": "experimental-txn-mode-write-with-shared-buffer",
}
"""The flag that each gate stands for."""

_UNSUPPORTED = "SetMemberLocalAddr"
_BETA = {"TxnModeWriteWithSharedBuffer"}
_STAGES = {"AllAlpha": {*SWITCHES, _UNSUPPORTED} - _BETA, "AllBeta": _BETA}
"""`AllAlpha` and `AllBeta` set every alpha or beta gate that the user has not set by name."""


def feature_gates(text: str) -> Mapping[str, bool]:
    """Parse `Name=true,Name=false` into the values of gates in `SWITCHES`. Raises ValueError."""
    gates: dict[str, bool] = {}
    for pair in words(text):
        name, equals, value = (part.strip() for part in pair.partition("="))
        if name not in (*SWITCHES, *_STAGES, _UNSUPPORTED):
            raise ValueError(f"unrecognized feature gate {name}; known are {', '.join(SWITCHES)}")
        if not equals:
            raise ValueError(f"missing bool value for {name}; write {name}=true")
        gates[name] = boolean(value)
    for stage, members in _STAGES.items():
        if stage in gates:
            stage_value = gates.pop(stage)
            gates = dict.fromkeys(sorted(members), stage_value) | gates
    if gates.pop(_UNSUPPORTED, False):
        raise ValueError(f"the feature gate {_UNSUPPORTED} is not supported; set it to false")
    return gates

"""The server's records. Each one is a row of a table in `store.schema`, with the same names.
Only `advisories` and `files` are not stored.

Times are seconds since the epoch, and durations are seconds. A record that an operator writes
raises `InvalidError` when it is created with a value that is not valid.

An *update barrier* is a release that older machines must install on their way to later ones. An
operator's *reset* of a rollout makes it count its failures from zero again.

The parts, from top to bottom:

    catalog     applications with their packages, channels and groups
    alarm       the machines of a group that run a version which they should have left
    rollout     a rollout: one version on its way to the machines of one group
    settings    what operators set: a group's policy and a rollout's plan
    advisories  the repository's lists of known vulnerabilities
    files       what one replica can serve of the repository
    machine     a machine, what it reports, and its timeline
    versions    the order of versions, for any application
"""

from services.lib.omaha import OS_APP_ID
from services.update_server.model.alarm import Alarm, AlarmCause, NamedMachine
from services.update_server.model.catalog import (
    Application,
    Channel,
    Group,
    Halt,
    Offer,
    Package,
    SlotFile,
    normal_app_id,
)
from services.update_server.model.machine import (
    BUSY,
    FAILURES,
    UNDER_WAY,
    Event,
    EventKind,
    MachineRecord,
    Reason,
    Report,
    State,
)
from services.update_server.model.rollout import (
    AwaitedMachine,
    BarrierTrial,
    EarlierRollout,
    Evidence,
    Participant,
    Progress,
    Rollout,
    RolloutState,
    VariantStage,
    VariantTally,
)
from services.update_server.model.settings import Plan, Policy, Ramp, Stage, TimeWindow
from services.update_server.model.versions import is_version, same_version, version_key

__all__ = [
    "BUSY",
    "FAILURES",
    "OS_APP_ID",
    "UNDER_WAY",
    "Alarm",
    "AlarmCause",
    "Application",
    "AwaitedMachine",
    "BarrierTrial",
    "Channel",
    "EarlierRollout",
    "Event",
    "EventKind",
    "Evidence",
    "Group",
    "Halt",
    "MachineRecord",
    "NamedMachine",
    "Offer",
    "Package",
    "Participant",
    "Plan",
    "Policy",
    "Progress",
    "Ramp",
    "Reason",
    "Report",
    "Rollout",
    "RolloutState",
    "SlotFile",
    "Stage",
    "State",
    "TimeWindow",
    "VariantStage",
    "VariantTally",
    "is_version",
    "normal_app_id",
    "same_version",
    "version_key",
]

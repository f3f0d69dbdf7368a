"""Keep the users of a cluster's sample usable: their certificates last only a year.

The *sample* is an archive of what a released version stored on a cluster member, with the recorded
output of some commands. It never changes, so its users' certificates expire. `lab_data` therefore
issues new ones with the sample's own CA, and adjusts the recorded list of users to the date.
"""

import json
from datetime import datetime
from pathlib import Path

import yaml

from services.cluster.ca.issuer import ClusterCa
from services.cluster.ca.records import USER_LIFETIME_S
from services.cluster.ca.seed import MemberSeed
from services.lib.certificates import pki

_CERTIFICATES = ("sample/admin.crt", "olga/user.crt")
_LONGEST_CHECK_S = 3600


def renewed_certificates(sample: Path, now: float) -> dict[str, str]:
    """Return a new certificate, by path in the sample, for each that expires within an hour."""
    # The one file in the members' config is the seed, which has the CA's private key.
    (seed,) = yaml.safe_load((sample / "sample/member.yaml").read_text())["write_files"]
    authority = ClusterCa.decode(MemberSeed.decode(seed["content"]).authority)
    recorded = {name: pki.describe((sample / name).read_text()) for name in _CERTIFICATES}
    return {
        name: authority.issue_user(old.public_key, old.common_name, now, USER_LIFETIME_S)
        for name, old in recorded.items()
        if old.not_after <= now + _LONGEST_CHECK_S
    }


def listed_at(user_list: str, now: float) -> str:
    """Return what a recorded `fleetctl user list --json` prints at a later time."""
    users = json.loads(user_list)
    for user in users:
        if datetime.fromisoformat(user["expires"]).timestamp() <= now:
            user["state"] = "expired"
    return json.dumps(users)

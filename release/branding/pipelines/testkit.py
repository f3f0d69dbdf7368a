"""Apply the generated roles to a mock of Vault."""

from __future__ import annotations

import json
import re

from release.signing.keys.service.testkit import MockVault


def grant_roles(script: str, vault: MockVault) -> None:
    """Give a mock the policies and the roles that a script of `access` writes.

    The mock verifies no real JWT. For each role, it gets the one token that it accepts, which is
    the text "ENVIRONMENT for AUDIENCE", and the paths that the role may use.
    """
    policies = dict(re.findall(r"(?s)policy write (\S+) - <<'END'\n(.*?)END\n", script))
    for name, text in re.findall(r'role/(\S+)" - <<END\n(.*)\n', script):
        role = json.loads(text.replace("${VAULT_ADDR%/}", vault.url))
        paths = re.findall(
            r'path "(\S+)"', "".join(map(policies.__getitem__, role["token_policies"]))
        )
        jwt = f"{role['bound_claims']['environment']} for {role['bound_audiences'][0]}"
        vault.roles[name] = jwt, set(paths)

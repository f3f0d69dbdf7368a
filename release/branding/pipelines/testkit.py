"""Apply the generated roles to a mock of Vault."""

import json
import re

from release.signing.keys.service.testkit import MockVault


def grant_roles(script: str, vault: MockVault) -> None:
    """Give a mock the policies and the roles that a script of `access` writes.

    The mock verifies no real JWT. Instead, it stores two things for each role: the one token that
    the role accepts, and the paths that the role may use. That token is the plain text
    "ENVIRONMENT for AUDIENCE", such as "acme-cut-alpha for http://127.0.0.1:8200".
    """
    policies = dict(re.findall(r"(?s)policy write (\S+) - <<'END'\n(.*?)END\n", script))
    for name, text in re.findall(r'role/(\S+)" - <<END\n(.*)\n', script):
        role = json.loads(text.replace("${VAULT_ADDR%/}", vault.url))
        paths = re.findall(
            r'path "(\S+)"', "".join(map(policies.__getitem__, role["token_policies"]))
        )
        jwt = f"{role['bound_claims']['environment']} for {role['bound_audiences'][0]}"
        vault.roles[name] = jwt, set(paths)

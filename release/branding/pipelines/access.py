"""A shell script that gives each identity a role in Vault and in AWS, with only its own keys.

A job assumes the role that is named after its identity with its OpenID Connect token.
"""

import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from release.branding.pipelines.errors import PipelineError
from release.branding.pipelines.identities import Identity
from release.branding.pipelines.login import AUDIENCES
from release.branding.pipelines.plan import Job, Settings
from release.signing.keys.service import ServiceUri
from release.signing.keys.service.uri import AWS, VAULT

ISSUERS = {"github": "https://token.actions.githubusercontent.com", "gitlab": "https://gitlab.com"}
_PROJECT = re.compile(r"[\w.-]+(/[\w.-]+)+", re.ASCII)
_WITH_IDS = re.compile(r"[\w.-]+@[0-9]+/[\w.-]+@([0-9]+)", re.ASCII)
"""GitHub's path with the IDs of the owner and the repository, such as acme@12/os@34."""
_ISSUER = re.compile(r"https://[\w.-]+(:[0-9]+)?(/[\w.-]+)*", re.ASCII)
_ACCOUNT = "@ACCOUNT@"
"""A placeholder, which `_word` turns into the shell variable AWS_ACCOUNT_ID."""
_POLICY_VERSION = "2012-10-17"


@dataclass(frozen=True, slots=True)
class Project:
    """The project whose jobs are trusted, and who issues their tokens. Raises PipelineError."""

    platform: str
    path: str
    issuer: str

    def __post_init__(self) -> None:
        if not (_PROJECT.fullmatch(self.path) or self.repository_id):
            raise PipelineError(
                f"{self.path!r} is not a project's path",
                "write it like acme/os, or with GitHub's IDs like acme@12/os@34",
            )
        if not _ISSUER.fullmatch(self.issuer):
            hint = "write it like https://gitlab.example.org"
            raise PipelineError(f"{self.issuer!r} is not the URL of an issuer", hint)

    @property
    def name(self) -> str:
        """The path without IDs."""
        return re.sub("@[0-9]+", "", self.path)

    @property
    def repository_id(self) -> str:
        """GitHub's ID of the repository: "34" for acme@12/os@34, and "" for a path without IDs."""
        match = _WITH_IDS.fullmatch(self.path)
        return match[1] if match and self.platform == "github" else ""

    @property
    def id_lookup(self) -> str:
        """A command that prints the path with GitHub's IDs."""
        layout = r'"\(.owner.login)@\(.owner.id)/\(.name)@\(.id)"'
        return f"gh api repos/{self.name} --jq '{layout}'"


def script(jobs: Sequence[Job], settings: Settings, project: Project) -> str:
    """Return the script, which can be run again after a change.

    Raises:
        PipelineError: no job logs in to Vault or AWS.
    """
    lines = []
    for login, commands in (("vault", _vault), ("aws", _aws)):
        identities = {
            job.identity.name: job.identity for job in jobs if job.identity and login in job.logins
        }
        for identity in identities.values():
            lines += ["", *commands(identity, settings, project)]
    if not lines:
        raise PipelineError(
            "no job logs in to Vault or AWS, so there are no roles to create",
            "the manual's page on CI says what other services need",
        )
    variables = {"vault": "VAULT_ADDR", "aws": "AWS_ACCOUNT_ID"}
    logins = {login for job in jobs for login in job.logins}
    required = [name for login, name in variables.items() if login in logins]
    header = [f"# Roles for the jobs of {project.path}. Run this with sh, as an administrator."]
    header += ["set -eu", *(f': "${{{name}:?must be set}}"' for name in required)]
    return "\n".join([*header, *lines, ""])


def _vault(identity: Identity, settings: Settings, project: Project) -> Iterator[str]:
    """Yield the commands that create an identity's policy and role in Vault.

    The policy may read and sign with the identity's keys. The role accepts only a token of this
    project's jobs that run in the environment with the identity's name.
    """
    yield f"\"${{VAULT:-vault}}\" policy write {identity.name} - <<'END'"
    for uri in identity.keys_in(VAULT):
        mount, _, name = uri.path.rpartition("/")
        yield f'path "{mount}/keys/{name}" {{ capabilities = ["read"] }}'
        yield f'path "{mount}/sign/{name}" {{ capabilities = ["update"] }}'
    yield "END"
    claims = {"repository": project.name}
    if project.repository_id:
        claims["repository_id"] = project.repository_id
    if project.platform == "gitlab":
        claims = {"project_path": project.path, "ref_protected": "true"}
    role = {
        "role_type": "jwt",
        "user_claim": "sub",
        "bound_audiences": ["${VAULT_ADDR%/}", "${VAULT_ADDR%/}/"],
        "bound_claims": claims | {"iss": project.issuer, "environment": identity.name},
        "token_policies": [identity.name],
        "token_ttl": "15m",
    }
    path = f"auth/${{VAULT_AUTH_PATH:-jwt}}/role/{identity.name}"
    yield from (f'"${{VAULT:-vault}}" write "{path}" - <<END', json.dumps(role), "END")


def _aws(identity: Identity, settings: Settings, project: Project) -> Iterator[str]:
    """Yield the commands that create or update an identity's IAM role.

    AWS accepts a job's token by its subject and its audience. On GitHub, the subject names the
    environment, and so the identity. On GitLab, the subject names only the project and the branch,
    so each identity uses its own name as the audience.
    """
    host = project.issuer.removeprefix("https://")
    provider = f"arn:aws:iam::{_ACCOUNT}:oidc-provider/{host}"
    if project.platform == "github":
        # GitHub writes acme/os in the subject of an older repository, and acme@12/os@34 in that of
        # a newer one, so both are accepted. A stranger who later takes over the name acme/os gains
        # nothing from that. The stranger's repository is a newer one, so its subject has IDs, such
        # as acme@56/os@78, and matches neither form.
        paths = dict.fromkeys((project.path, project.name))
        subjects = [f"repo:{path}:environment:{identity.name}" for path in paths]
        condition: Mapping[str, object] = {
            "StringEquals": {f"{host}:aud": AUDIENCES["aws"], f"{host}:sub": subjects}
        }
    else:
        branches = ("@BRANCH@", "hotfix/*")
        subjects = [
            f"project_path:{project.path}:ref_type:branch:ref:{branch}" for branch in branches
        ]
        condition = {
            "StringEquals": {f"{host}:aud": identity.name},
            "StringLike": {f"{host}:sub": subjects},
        }
        yield (
            "aws iam add-client-id-to-open-id-connect-provider "
            f"--open-id-connect-provider-arn {_word(provider)} --client-id {identity.name}"
        )
    trust = {
        "Effect": "Allow",
        "Principal": {"Federated": provider},
        "Action": "sts:AssumeRoleWithWebIdentity",
        "Condition": condition,
    }
    statements = [*map(_kms, identity.keys_in(AWS)), *_s3(identity, settings)]
    role = f"--role-name {identity.name}"
    yield f"trust={_policy([trust])}"
    yield f"if aws iam get-role {role} >/dev/null 2>&1; then"
    yield f'  aws iam update-assume-role-policy {role} --policy-document "$trust"'
    yield "else"
    yield f'  aws iam create-role {role} --assume-role-policy-document "$trust" >/dev/null'
    yield "fi"
    yield f"permissions={_policy(statements)}"
    yield f'aws iam put-role-policy {role} --policy-name release --policy-document "$permissions"'


def _kms(uri: ServiceUri) -> dict[str, object]:
    """Return the policy statement that allows signing with one key of AWS KMS.

    A policy cannot name a key by its alias. For an alias, the statement therefore covers all keys,
    with the condition that the key has this alias.
    """
    statement: dict[str, object] = {"Effect": "Allow", "Action": ["kms:GetPublicKey", "kms:Sign"]}
    _, is_alias, alias = uri.path.partition("alias/")
    if is_alias:
        condition = {"ForAnyValue:StringEquals": {"kms:ResourceAliases": f"alias/{alias}"}}
        return statement | {"Resource": f"arn:aws:kms:*:{_ACCOUNT}:key/*", "Condition": condition}
    is_arn = uri.path.startswith("arn:")
    return statement | {
        "Resource": uri.path if is_arn else f"arn:aws:kms:*:{_ACCOUNT}:key/{uri.path}"
    }


def _s3(identity: Identity, settings: Settings) -> Iterator[dict[str, object]]:
    if settings.cloud != "aws":
        return
    place = settings.repository.removeprefix("s3://").rstrip("/")
    writing = (
        ["s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"] if identity.writes else []
    )
    bucket = f"arn:aws:s3:::{place.partition('/')[0]}"
    yield {"Effect": "Allow", "Action": ["s3:ListBucket"], "Resource": bucket}
    actions = ["s3:GetObject", *writing]
    yield {"Effect": "Allow", "Action": actions, "Resource": f"arn:aws:s3:::{place}/*"}


def _policy(statements: Sequence[Mapping[str, object]]) -> str:
    return _word(json.dumps({"Version": _POLICY_VERSION, "Statement": statements}))


def _word(text: str) -> str:
    """Quote a text for the shell, with shell variables in the place of @ACCOUNT@ and @BRANCH@."""
    # `shlex.quote` adds no quotes to a harmless text, but the replacements below rely on them. So a
    # space is added to force the quotes, and is then removed again.
    quoted = shlex.quote(f"{text} ").removesuffix(" '") + "'"
    quoted = quoted.replace(_ACCOUNT, "'\"$AWS_ACCOUNT_ID\"'")
    return quoted.replace("@BRANCH@", "'\"${DEFAULT_BRANCH:-main}\"'")

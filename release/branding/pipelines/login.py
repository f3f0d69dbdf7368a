"""Give a CI job's OpenID Connect token to the clients of AWS, Azure and Google Cloud.

The generated pipelines set STRAKE_CLOUD_LOGIN, and `./strake` then runs its command in `logged_in`.

Each client reads the token from a file, and exchanges it for credentials that last an hour. Cutting
a release can take longer, and the client then reads the file again. So the file must stay valid:

- GitHub's tokens last only minutes, so a background thread keeps a fresh one in the file.
- GitLab's token lasts as long as the job. It arrives in the variable STRAKE_<CLOUD>_ID_TOKEN.
"""

import json
import os
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from release.branding.pipelines.errors import PipelineError
from release.signing.keys.service.identity import github_token
from services.lib import files
from services.lib.errors import StrakeError

LOGIN = "STRAKE_CLOUD_LOGIN"
GOOGLE_PROVIDER = "GOOGLE_WORKLOAD_IDENTITY_PROVIDER"
AUDIENCES = {
    "aws": "sts.amazonaws.com",
    "azure": "api://AzureADTokenExchange",
    "google": "https://iam.googleapis.com/{provider}",
}
_REQUIRED = {
    "aws": ("AWS_ROLE_ARN", "AWS_REGION"),
    "azure": ("AZURE_CLIENT_ID", "AZURE_TENANT_ID"),
    "google": (GOOGLE_PROVIDER,),
}
_RENEW_AFTER_S = 60.0


def token_variable(cloud: str) -> str:
    """Return the variable in which a platform can pass the token for a cloud."""
    return f"STRAKE_{cloud.upper()}_ID_TOKEN"


@contextmanager
def logged_in(renew_after_s: float = _RENEW_AFTER_S) -> Iterator[None]:
    """Prepare the environment for the clouds that STRAKE_CLOUD_LOGIN lists, until the block ends.

    Raises:
        PipelineError: a cloud is unknown, a variable is not set, or the job has no token.
        ServiceError: GitHub gave no token.
    """
    clouds = os.environ.get(LOGIN, "").replace(",", " ").split()
    _check(clouds)
    given = {cloud: os.environ.get(token_variable(cloud), "") for cloud in clouds}
    stop = threading.Event()
    with tempfile.TemporaryDirectory(prefix="strake-login-") as name:
        directory = Path(name)

        def renew() -> None:
            while not stop.wait(renew_after_s):
                # A failure does no harm: the previous token is valid for several more attempts.
                with suppress(StrakeError, OSError):
                    _write_tokens(given, directory)

        _write_tokens(given, directory)
        # Programs that this command starts use the same files, and do not log in again.
        changes = {LOGIN: ""} | {token_variable(cloud): "" for cloud in clouds}
        for cloud in clouds:
            changes |= _variables(cloud, directory)
        thread = threading.Thread(target=renew, daemon=True)
        thread.start()
        try:
            with _environment(changes):
                yield
        finally:
            stop.set()
            thread.join()


def _check(clouds: Sequence[str]) -> None:
    for cloud in clouds:
        if cloud not in AUDIENCES:
            raise PipelineError(f"{LOGIN} names {cloud!r}", f"known: {', '.join(AUDIENCES)}")
        missing = [name for name in _REQUIRED[cloud] if not os.environ.get(name)]
        # The pipeline builds the ARN from AWS_ACCOUNT_ID. If that is unset, the ARN has an empty
        # field.
        if cloud == "aws" and ":iam:::" in os.environ.get("AWS_ROLE_ARN", ""):
            missing.append("AWS_ACCOUNT_ID")
        if missing:
            raise PipelineError(
                f"the job cannot log in to {cloud} without {' and '.join(missing)}",
                "define that in the project's CI variables",
            )


def _write_tokens(given: Mapping[str, str], directory: Path) -> None:
    """Write each cloud's token to a file that is named after the cloud.

    `given` has the token that GitLab has passed for each cloud. Where that is "", GitHub is asked.
    """
    for cloud, given_token in given.items():
        audience = AUDIENCES[cloud].format(provider=os.environ.get(GOOGLE_PROVIDER))
        if not (token := given_token or github_token(audience)):
            raise PipelineError(
                f"the job has no identity token for {cloud}",
                f"on GitHub it needs id-token: write, and on GitLab {token_variable(cloud)} in "
                f"id_tokens; outside CI, unset {LOGIN}",
            )
        files.write(directory / cloud, token.encode(), mode=0o600)


def _variables(cloud: str, directory: Path) -> dict[str, str]:
    """Return the variables that point a cloud's client to its token file. "" unsets a variable."""
    token = str(directory / cloud)
    if cloud == "aws":
        # Access keys in a runner's environment would take precedence over the job's own role.
        shared = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE")
        return dict.fromkeys(shared, "") | {"AWS_WEB_IDENTITY_TOKEN_FILE": token}
    if cloud == "azure":
        return {"AZURE_FEDERATED_TOKEN_FILE": token}
    account = {
        "type": "external_account",
        "audience": f"//iam.googleapis.com/{os.environ[GOOGLE_PROVIDER]}",
        "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
        "token_url": "https://sts.googleapis.com/v1/token",
        "credential_source": {"file": token},
    }
    files.write(directory / "google.json", json.dumps(account).encode())
    return {"GOOGLE_APPLICATION_CREDENTIALS": str(directory / "google.json")}


@contextmanager
def _environment(changes: Mapping[str, str]) -> Iterator[None]:
    """Set variables, or remove those whose value is empty, until the block ends."""

    def apply(values: Mapping[str, str]) -> None:
        for name, value in values.items():
            if value:
                os.environ[name] = value
            else:
                os.environ.pop(name, None)

    before = {name: os.environ.get(name, "") for name in changes}
    apply(changes)
    try:
        yield
    finally:
        apply(before)

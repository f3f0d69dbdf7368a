import json
import os
import threading
from pathlib import Path

import botocore.session
import pytest

from release.branding.pipelines.errors import PipelineError
from release.branding.pipelines.login import logged_in
from release.signing.keys.service.testkit import MockVault

PROVIDER = "projects/1/locations/global/workloadIdentityPools/ci/providers/github"


@pytest.fixture
def env(monkeypatch):
    """The environment of a job, which replaces the test's own."""
    variables = {
        "STRAKE_CLOUD_LOGIN": "aws,azure,google",
        "AWS_ROLE_ARN": "arn:aws:iam::111122223333:role/acme-refresh",
        "AWS_REGION": "us-east-1",
        "AWS_ACCESS_KEY_ID": "dummy",
        "AWS_ENDPOINT_URL": "http://127.0.0.1:9",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "AZURE_CLIENT_ID": "dummy",
        "AZURE_TENANT_ID": "dummy",
        "GOOGLE_WORKLOAD_IDENTITY_PROVIDER": PROVIDER,
    }
    monkeypatch.setattr(os, "environ", variables)
    return variables


def test_each_cloud_gets_a_token_for_its_own_audience_until_the_command_ends(env):
    with MockVault().serve() as github:
        env |= github.github_environment("job")
        before = dict(env)
        with logged_in():
            account = json.loads(Path(env["GOOGLE_APPLICATION_CREDENTIALS"]).read_text())
            files = env["AWS_WEB_IDENTITY_TOKEN_FILE"], env["AZURE_FEDERATED_TOKEN_FILE"]
            paths = [Path(each) for each in (*files, account["credential_source"]["file"])]
            assert [path.read_text() for path in paths] == [
                "job for sts.amazonaws.com",
                "job for api://AzureADTokenExchange",
                f"job for https://iam.googleapis.com/{PROVIDER}",
            ]
            assert env.keys().isdisjoint({"STRAKE_CLOUD_LOGIN", "AWS_ACCESS_KEY_ID"})
    assert env == before
    assert not any(path.exists() for path in paths)


def test_a_token_is_renewed_even_after_a_failure(env, monkeypatch):
    env["STRAKE_CLOUD_LOGIN"] = "aws"
    tokens, renewed = ["first", None, "second"], threading.Event()

    def next_token(audience):
        if not tokens:
            renewed.set()
        return tokens.pop(0) if tokens else "second"

    monkeypatch.setattr("release.branding.pipelines.login.github_token", next_token)
    with logged_in(0.001):
        assert renewed.wait(120)
        assert Path(env["AWS_WEB_IDENTITY_TOKEN_FILE"]).read_text() == "second"


def test_gitlab_passes_the_token_in_a_variable(env):
    env |= {"STRAKE_CLOUD_LOGIN": "aws", "STRAKE_AWS_ID_TOKEN": "given"}
    with logged_in():
        assert Path(env["AWS_WEB_IDENTITY_TOKEN_FILE"]).read_text() == "given"
        assert "STRAKE_AWS_ID_TOKEN" not in env
        # botocore only chooses the method here. It would ask for credentials on their first use.
        assert (
            botocore.session.Session().get_credentials().method == "assume-role-with-web-identity"
        )


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({}, "no identity token for aws"),
        ({"AWS_ROLE_ARN": "arn:aws:iam:::role/acme-refresh"}, "without AWS_ACCOUNT_ID"),
        ({"AZURE_CLIENT_ID": ""}, "without AZURE_CLIENT_ID"),
        ({"STRAKE_CLOUD_LOGIN": "s3"}, "names 's3'"),
    ],
)
def test_a_missing_setting_is_named(changes, message, env):
    env |= changes
    with pytest.raises(PipelineError, match=message), logged_in():
        pass

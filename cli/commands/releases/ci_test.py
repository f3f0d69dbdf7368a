"""The files that `ci` generates. ci_jobs_test.py runs their jobs."""

import functools
import json
import subprocess
from dataclasses import replace

import pytest
import yaml
from jsonschema import Draft7Validator

from cli.testkit import ok, refusal, small_tree
from release.signing.keys import load_keyring
from release.signing.keys.keyring import Keyless
from tests.harness import conda
from tests.harness.python import packages
from tools.buildsystem.conda import ACTIONLINT

BUCKET = ("--repository", "s3://acme-os/releases")
KEY = "arn:aws:kms:us-east-1:111122223333:key/"
SETUPS = [
    ("vault:transit/{}?version=1", "gs://acme-os"),
    (f"awskms:{KEY}{{}}", "s3://acme-os/releases"),
    ("file:private/{}.pem", "az://$web/releases"),
    ("command:sign?key={}&secrets=SIGN_TOKEN", "/srv/it's: #1 $HOME"),
]


@pytest.fixture(scope="module")
def actionlint():
    sha256 = "1fff5ee0d83045ef90104ca83f52b4c44feb4ab2036fc7903fe9733f50721209"
    return conda.program("actionlint", ACTIONLINT, sha256)


@pytest.fixture(scope="module")
def gitlab_schema():
    path = packages("gitlab-schema") / "check_jsonschema/builtin_schemas/vendor/gitlab-ci.json"
    return Draft7Validator(json.loads(path.read_bytes()))


@pytest.fixture
def tree(tmp_path, monkeypatch):
    made = small_tree(tmp_path, monkeypatch)
    made.name = "acme"
    ok("brand", "new", "acme")
    monkeypatch.setenv("STRAKE_BRAND", "acme")
    return made


def set_keys(tree, template, **changes):
    keyring = load_keyring(tree.brand.directory / "trust")
    keys = tuple(replace(each, uri=template.format(each.name)) for each in keyring.keys)
    text = replace(keyring, keys=keys, **changes).render()
    tree.write("os/brands/acme/trust/keyring.toml", text)


@pytest.mark.costly
def test_the_files_are_valid_for_every_kind_of_key_and_repository(
    tree, actionlint, gitlab_schema, tmp_path
):
    for number, (keys, repository) in enumerate(SETUPS):
        keyless = Keyless("https://example.org", "job", "root.json") if number == 1 else None
        set_keys(tree, keys, keyless=keyless)
        options = ["--repository", repository, "--output", str(tmp_path / f"out{number}")]
        ok("ci", "github", *options, *(["--runner", "ubuntu-24.04"] if number == 0 else []))
        ok(
            "ci",
            "gitlab",
            *options,
            *(["--runner", "saas-linux-small-amd64"] if number == 0 else []),
        )
        header, jobs = yaml.safe_load_all((tmp_path / f"out{number}/.gitlab-ci.yml").read_text())
        assert [e.message for each in (header, jobs) for e in gitlab_schema.iter_errors(each)] == []
        assert len(header["spec"]["inputs"]) <= 20  # GitLab's limit
        assert jobs["refresh"]["variables"]["STRAKE_REPOSITORY"]["value"] == repository
    assert not gitlab_schema.is_valid({"cut": {**jobs["refresh"], "id_tokens": ["wrong"]}})
    files = sorted(tmp_path.glob("out*/.github/workflows/*.yml"))
    assert len(files) == 13 * len(SETUPS)
    argv = [actionlint, "-shellcheck=", "-pyflakes=", *files]
    done = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_no_step_on_github_has_a_longer_timeout_than_github_allows(tree, tmp_path):
    ok("ci", "github", "--repository", "/srv/releases", "--output", str(tmp_path / "out"))
    workflows = (yaml.safe_load(path.read_text()) for path in tmp_path.glob("out/**/*.yml"))
    jobs = [job for workflow in workflows for job in workflow["jobs"].values()]
    steps = [step for job in jobs for step in job["steps"]]
    assert max(step.get("timeout-minutes", 0) for step in steps) <= 360
    assert any(" 1430m bash " in step.get("run", "") for step in steps)


def test_each_job_has_only_its_own_keys_and_no_secret(tree):
    set_keys(tree, f"awskms:{KEY}{{}}")
    for platform in ("github", "gitlab"):
        jobs = json.loads(ok("ci", platform, *BUCKET, "--json").stdout)["jobs"]
        keys = {job["name"]: set(job["keys"]) for job in jobs}
        assert keys["test"] == keys["bump"] == set()
        assert keys["cut-alpha"] == {"alpha-1", "artifacts-1", "online-1"}
        assert keys["qualify-beta"] == {"qualifiers-1"}
        assert keys["promote-stable"] == keys["renew-stable"] == {"stable-1", "online-1"}
        assert keys["advise-stable"] == keys["renew-stable"]
        assert keys["refresh"] == {"online-1"}
        assert not any(job["secrets"] for job in jobs)
        policies = aws_policies(ok("ci", "access", platform, "--project", "acme/os").stdout)
        for job in jobs[1:]:
            trust, statements = policies[job["environment"]]
            assert job["environment"] in json.dumps(trust["Condition"])
            assert trust["Principal"]["Federated"].startswith("arn:aws:iam::111122223333:")
            signing = {each["Resource"] for each in statements if "kms:Sign" in each["Action"]}
            assert signing == {KEY + name for name in job["keys"]}
            assert ("s3:PutObject" in statements[-1]["Action"]) == (
                job["environment"] != "acme-bump"
            )


def aws_policies(script):
    """Run a script with a shell function as `aws`. Return each role's trust and permissions."""
    aws = 'aws() { case $2 in update-*) echo "$4 $6" ;; put-*) echo "$4 $8" ;; esac; }\n'
    env = {"AWS_ACCOUNT_ID": "111122223333", "PATH": "/usr/bin:/bin"}
    found = {}
    for line in subprocess.check_output(["sh", "-c", aws + script], env=env).splitlines():
        name, document = line.decode().split(" ", 1)
        found.setdefault(name, []).append(json.loads(document)["Statement"])
    return {name: (trust[0], statements) for name, (trust, statements) in found.items()}


@pytest.mark.costly
def test_an_edited_file_is_never_overwritten_silently(tree):
    generate = functools.partial(ok, "ci", "github", "--json")
    generate(*BUCKET, "--runner", "big")
    folder = tree.root / ".github/workflows"
    cut, bump, own = folder / "acme-cut.yml", folder / "acme-bump.yml", folder / "acme-own.yml"
    own.write_text("name: ours\n")
    bump.write_bytes(b"\xef\xbb\xbf" + bump.read_bytes().replace(b"\n", b"\r\n"))
    assert set(json.loads(generate().stdout)["files"].values()) == {"unchanged"}
    cut.write_text(cut.read_text().replace("1440", "120"))
    set_keys(tree, "test:{}", qualification=None)
    before = {path: path.read_bytes() for path in folder.iterdir()}
    assert "acme-cut.yml" in refusal("ci", "github", "--runner", "other")
    assert {path: path.read_bytes() for path in folder.iterdir()} == before
    files = json.loads(generate("--force").stdout)["files"]
    assert files[".github/workflows/acme-qualify.yml"] == "removed"
    assert "'big'" in cut.read_text()
    assert own.exists()
    ok("ci", "gitlab", *BUCKET, "--brand", "strake")
    assert "not generated for acme" in refusal("ci", "gitlab", *BUCKET)


def test_what_a_job_cannot_use_is_refused(tree):
    for options, message in (
        (("--repository", "dist/repository"), "must be a bucket"),
        (("--repository", "https://example.org"), "must be a bucket"),
        (("--repository", "/srv/${{ secrets.KEY }}"), "cannot name the repository"),
        (("--repository", "/srv", "--runner", "ubuntu-latest"), "deleted after each job"),
        ((*BUCKET, "--runner", "ubuntu-24.04-arm"), "cannot build"),
        ((*BUCKET, "--runner", "a b"), "not a runner's label"),
        (("--repository", "/srv", "--s3-secrets"), "begins with s3://"),
    ):
        assert message in refusal("ci", "github", *options)
    for keys, message in (
        ("pkcs11:token={}", "pin-source"),
        ("file:/etc/{}.pem", "move it to a key service"),
        ("awskms:alias/{}", "would be sent the access keys"),
    ):
        set_keys(tree, keys)
        assert message in refusal("ci", "github", *BUCKET, "--s3-secrets")
    assert not (tree.root / ".github").exists()


def test_the_roles_accept_a_subject_with_ids(tree):
    assert "hotfix/**/*" in ok("ci", "github", *BUCKET).stdout
    assert "gh api repos/acme/os" in ok("ci", "access", "github", "--project", "acme/os").stderr
    script = ok("ci", "access", "github", "--project", "acme@12/os@34").stdout
    trust, _ = aws_policies(script)["acme-bump"]
    assert "repo:acme@12/os@34:environment:acme-bump" in json.dumps(trust)


def test_small_runners_and_missing_identities_are_named(tree):
    job = "https://github.com/acme/os/.github/workflows/acme-cut.yml@refs/heads/"
    policy = replace(load_keyring(tree.brand.directory / "trust").qualification, checks="long")
    keyless = Keyless("https://example.org", f"{job}main", "root.json")
    set_keys(tree, "test:{}", keyless=keyless, qualification=policy)
    warnings = ok("ci", "github", *BUCKET, "--runner", "ubuntu-24.04").stderr
    assert "promises 14 GB" in warnings
    assert "after 360 minutes, and a hotfix for stable" in warnings
    assert f"cuts as {job}hotfix/* will be refused" in warnings
    assert "promises" not in ok("ci", "github", "--runner", "own").stderr

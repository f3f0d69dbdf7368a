from subprocess import CompletedProcess, run

import pytest

from services.cluster.ca.issuer import new_ca
from services.cluster.ctl import secure
from services.cluster.ctl.__main__ import main
from services.cluster.secure.facts import ClusterFacts, SecuringError
from services.cluster.secure.procedure import Survey
from services.cluster.setup import creation

NOW = 1_800_000_000


def create(tmp_path, **options):
    plan = creation.Plan(tmp_path / "prod", **{"members": ("10.0.0.1",), **options})
    creation.write(plan.directory, creation.render(plan, new_ca("prod", NOW), NOW)[0])
    return plan


@pytest.mark.parametrize("butane", [False, True])
def test_the_seed_is_read_from_either_format(tmp_path, butane):
    plan = create(tmp_path, butane=butane, grants=("/app/",))
    config = plan.directory / plan.member_file
    config.write_bytes(b"\xef\xbb\xbf" + config.read_bytes().replace(b"\n", b"\r\n"))
    seed = secure.read_seed(plan.directory)
    assert seed.members == plan.members
    facts = ClusterFacts({}, {}, absent=["gone"], prefixes=["/app/", "/other/"])
    listed = [line for line in secure.notes(facts, seed) if line.startswith(" ")]
    assert listed == ["  /other/", "  gone"]


def test_a_wrong_directory_is_explained(tmp_path, capsys):
    assert main(["secure", str(tmp_path)]) == 1
    assert "has no member.yaml" in capsys.readouterr().err
    plan = create(tmp_path, members=(), discovery="http://127.0.0.1/token")
    assert main(["secure", str(plan.directory)]) == 1
    assert "made with --discovery" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("status", "stdout", "stderr", "message"),
    [
        (86, "", "", "too old"),
        (255, "", "ssh: connect to host: No route to host\n", "cannot be reached with SSH"),
        (1, "", "sudo: a password is required\n", "failed: sudo: a password"),
        (1, 'Welcome\n{"error": "etcd is unhealthy"}\n', "", "one: etcd is unhealthy"),
    ],
)
def test_a_failed_step_is_explained(status, stdout, stderr, message):
    with pytest.raises(SecuringError, match=message):
        secure.result_of("one", CompletedProcess([], status, stdout, stderr))


def test_an_older_directory_gets_a_passphrase_once(tmp_path, monkeypatch):
    def prepare(*_):
        raise SecuringError("stopped")

    survey = Survey({}, ClusterFacts({}, {}))
    monkeypatch.setattr(secure.Procedure, "survey", lambda *_: survey)
    monkeypatch.setattr(secure.Procedure, "prepare", prepare)
    file = create(tmp_path).directory / "passphrase"
    file.unlink()
    assert main(["secure", str(file.parent), "--dry-run"]) == 0 and not file.exists()
    main(["secure", str(file.parent)])
    written = file.read_text()
    main(["secure", str(file.parent)])
    assert (file.read_text(), len(written), file.stat().st_mode & 0o777) == (written, 33, 0o600)


@pytest.mark.parametrize(
    ("packages", "status", "module"),
    [
        (["cluster/securing", "fleet/securing"], 0, "services.cluster.securing audit\n"),
        (["fleet/securing"], 0, "services.fleet.securing audit\n"),
        (["fleet/closing"], 86, ""),
    ],
)
def test_a_step_runs_under_the_name_that_the_machine_has(tmp_path, packages, status, module):
    for package in packages:
        (tmp_path / package).mkdir(parents=True)
    script = secure._REMOTE.format(step="audit")
    script = script.replace("/usr/lib/strake/python/services", str(tmp_path))
    script = script.replace("sudo -n /usr/lib/strake/configure", "echo")
    done = run(["sh", "-c", script], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (status, module)

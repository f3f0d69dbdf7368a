import json

import pytest
import yaml

from services.cluster.ca.issuer import new_ca
from services.cluster.ca.seed import MemberSeed
from services.lib.certificates import pki
from tests.compatibility.released.cluster_users import listed_at, renewed_certificates

RECORDED = 1_798_761_600  # 2027-01-01
DAY = 86400


@pytest.fixture
def authority():
    return new_ca("sample", RECORDED)


@pytest.fixture
def sample(tmp_path, authority):
    """A sample in which root's certificate lasts 100 days, and olga's 200."""
    for file, name, days in [
        ("sample/admin.crt", "root", 100),
        ("olga/user.crt", "user:olga", 200),
    ]:
        issued = authority.issue_user(pki.public_key(pki.new_key()), name, RECORDED, days * DAY)
        (tmp_path / file).parent.mkdir()
        (tmp_path / file).write_text(issued)
    seed = MemberSeed("sample", ("10.77.0.1",), authority.encode(), authority.certificate)
    config = {"write_files": [{"content": seed.encode()}]}
    (tmp_path / "sample/member.yaml").write_text(yaml.safe_dump(config))
    return tmp_path


@pytest.mark.parametrize(
    ("age", "renewed"),
    [
        (99 * DAY, []),
        (100 * DAY - 60, ["sample/admin.crt"]),
        (3000 * DAY, ["sample/admin.crt", "olga/user.crt"]),
    ],
)
def test_a_recorded_certificate_is_used_for_as_long_as_it_lasts(sample, age, renewed):
    assert list(renewed_certificates(sample, RECORDED + age)) == renewed


def test_a_new_certificate_is_for_the_same_user_and_key(sample, authority):
    now = RECORDED + 3000 * DAY
    issued = renewed_certificates(sample, now)["olga/user.crt"]
    old, new = pki.describe((sample / "olga/user.crt").read_text()), pki.describe(issued)
    assert (new.common_name, new.public_key) == ("user:olga", old.public_key)
    assert new.not_before < now < new.not_after
    (issuer,) = pki.load_certificates(authority.certificate)
    pki.load_certificates(issued)[0].verify_directly_issued_by(issuer)


def test_a_user_is_listed_as_expired_from_the_recorded_time():
    users = [
        {"name": "olga", "state": "valid", "expires": "2027-01-01T00:00:01Z"},
        {"name": "root", "state": "valid", "expires": "2027-01-01T00:00:00Z"},
    ]
    later = json.loads(listed_at(json.dumps(users), RECORDED))
    assert later == [users[0], users[1] | {"state": "expired"}]

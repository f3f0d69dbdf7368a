"""The policy for rebuilders is obeyed, or else it stops every installation and is named."""

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from services.lib.release.rebuilders import DIRECTORY
from services.lib.release.testkit_rebuilders import public_key
from services.update.settings import Strategy, load

CONF = "/etc/coreos/update.conf"
A, B, C = map(public_key, (1, 2, 3))
GOOD = {CONF: "UPDATE_REBUILDERS=2\n", f"{DIRECTORY}/a.pem": A, f"{DIRECTORY}/b.pub": B}
THIRD = f"{DIRECTORY}/c.pem"


def test_a_file_is_one_rebuilder(host):
    files = {f"{DIRECTORY}/a.pem": f"old\n{A}new\n{C}", f"{THIRD}.disabled": "junk"}
    settings = host.with_files(GOOD | files)
    assert [
        (rebuilder.name, len(rebuilder.keys)) for rebuilder in settings.rebuilder_policy.rebuilders
    ] == [
        ("a", 2),
        ("b", 1),
    ]
    assert (settings.rebuilder_policy.required, settings.notes) == (2, ())


def test_a_key_from_windows_is_read(host):
    expected = host.with_files(GOOD).rebuilder_policy
    host.path(f"{DIRECTORY}/a.pem").write_bytes(A.replace("\n", " \r\n").encode("utf-8-sig"))
    assert load(host).rebuilder_policy == expected
    host.path(f"{DIRECTORY}/a.pem").write_bytes(A.encode("utf-16"))
    assert "a.pem: UTF-16" in load(host).rebuilder_policy.error.message


@pytest.mark.parametrize(
    ("files", "cause"),
    [
        ({CONF: "UPDATE_REBUILDERS=two"}, "UPDATE_REBUILDERS=two is not valid"),
        ({CONF: "UPDATE_REBUILDERS=-1"}, "is not valid"),
        ({CONF: "UPDATE_REBUILDERS="}, "is not valid"),
        ({CONF: "UPDATE_REBUILDERS=3"}, "has the keys of 2 rebuilders"),
        ({CONF: "UPDATE_REBUILDER=2"}, "did you mean UPDATE_REBUILDERS?"),
        ({CONF: "UPDATE_REBIULDERS=2"}, "did you mean UPDATE_REBUILDERS?"),
        ({CONF: "REQUIRED_REBUILDS=2"}, "did you mean UPDATE_REBUILDERS?"),
        ({CONF: "UPDATE_REBUILDERS: 2"}, "line 1 is not KEY=VALUE"),
        ({THIRD: ""}, "c.pem is not a public key"),
        ({THIRD: C.replace("PUBLIC", "PRIVATE")}, "c.pem holds a private key"),
        ({THIRD: C[:-40] + C[-30:]}, "c.pem is damaged"),
        ({THIRD: C[:70] + C[70:80].swapcase() + C[80:]}, "c.pem is damaged"),
        ({THIRD: public_key(1, ec.SECP384R1())}, "not an ECDSA P-256 key"),
        ({THIRD: A}, "a.pem and c.pem in /etc/strake/rebuilders.d hold the same key"),
        ({f"{THIRD}/key": C}, "c.pem: cannot be read"),
        (
            {
                "/etc/systemd/system/update-engine.service.d/a.conf": "[Service]\n"
                "Environment=UPDATE_REBUILDERS=0\n"
            },
            "set UPDATE_REBUILDERS differently",
        ),
    ],
)
def test_a_bad_demand_fails_closed(host, files, cause):
    settings = host.with_files(GOOD | files)
    assert settings.rebuilder_policy.error is not None
    assert settings.updates_off_reason
    assert settings.strategy is Strategy.OFF
    (note,) = settings.notes
    assert cause in note


def test_what_an_older_release_wrote_for_a_cloud_config_is_obeyed(host):
    assert host.with_files(GOOD | {CONF: "REBUILDERS=2"}).rebuilder_policy.required == 2


def test_keys_without_a_number_are_named(host):
    settings = host.with_files(GOOD | {CONF: ""})
    assert not settings.rebuilder_policy.applies
    assert "have no effect: set UPDATE_REBUILDERS" in settings.notes[0]
    assert host.with_files({CONF: "UPDATE_REBUILDERS=0"}).notes == ()

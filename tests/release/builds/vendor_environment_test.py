from tests.release.builds.vendor_environment import vendor_environment


def test_a_vendor_builds_from_the_hosts_mirror_without_the_callers_keys():
    host = {"PATH": "/bin", "STRAKE_MIRROR": "/srv/strake", "STRAKE_PYTHON": "/opt/python3"}
    own = {"STRAKE_KEYS": "/keys", "STRAKE_REPOSITORY": "s3://releases", "STRAKE_BRAND": "real"}
    assert vendor_environment(host | own) == host

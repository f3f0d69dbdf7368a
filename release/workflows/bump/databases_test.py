from release.workflows.bump.databases import major_versions
from tools.debian.lock import Change


def test_only_a_new_major_version_is_named():
    changes = [
        Change("mariadb-server", "1:11.8.3-1", "1:11.8.4-1"),
        Change("redis-server", "5:7.0.15-1", "5:8.0.2-3"),
        Change("nginx", "1.26", "2.0"),
        Change("postgresql-17", "17.5-1", ""),
        Change("postgresql-18", "", "18.1-1"),
    ]
    redis, postgresql = major_versions(changes)
    assert "redis-server goes from major version 7.0 to 8.0" in redis
    assert "PostgreSQL goes from major version 17 to 18" in postgresql
    assert not list(major_versions([Change("postgresql-17", "17.5-1", "17.6-1")]))

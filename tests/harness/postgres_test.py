import pytest

from tests.harness.postgres import postgres


@pytest.mark.costly
def test_committed_rows_survive_sigkill(tmp_path):
    with postgres(tmp_path) as server:
        url = server.create_database()
        server.sql(url, "CREATE TABLE t AS SELECT 42 AS n")
        assert len(server.pids()) > 1
        server.kill()
        assert server.pids() == []
        server.start()
        assert server.sql(url, "SELECT n FROM t") == "42"
        assert server.create_database() != url

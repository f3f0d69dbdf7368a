import time
import tracemalloc

import pytest

from services.config import limits
from services.config.desired import Context, Level
from services.config.errors import ConfigError
from services.config.read import MAX_FINDINGS, read
from services.config.testkit_bombs import BOMBS, CLOUD, SLOW, merging

SLOWEST_S = 10
"""Generous for a busy host. A quadratic algorithm needs minutes for these inputs."""


def no_fetch(remote):
    raise ConfigError("not served")


def parse(data, fetch=no_fetch):
    start = time.process_time()
    result = read(data if isinstance(data, bytes) else data.encode(), Context(), fetch)
    assert time.process_time() - start < SLOWEST_S
    return result


@pytest.mark.costly
@pytest.mark.parametrize(("make", "cause"), BOMBS.values(), ids=BOMBS)
def test_a_total_beyond_a_limit_is_refused_in_one_line(make, cause):
    result = parse(make())
    (finding,) = result.findings
    assert result.desired is None and finding.level is Level.ERROR
    assert cause in finding.text


@pytest.mark.costly
@pytest.mark.parametrize(
    "name", [name for name in BOMBS if any(w in name for w in ("gzip files", "alias", "text with"))]
)
def test_a_refusal_needs_little_memory(name):
    data = BOMBS[name][0]()
    tracemalloc.start()
    try:
        parse(data)
        assert tracemalloc.get_traced_memory()[1] < 100 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("make", SLOW.values(), ids=SLOW)
def test_time_grows_with_the_size_of_the_text(make):
    assert len(parse(make()).findings) <= 1


def test_escaped_line_breaks_count_as_lines():
    with pytest.raises(limits.LimitError, match="lines in total"):
        limits.Budget().spend_text(b"\\n" * (limits.MAX_LINES + 1))


def test_referenced_configs_are_counted_in_total():
    fetched = []

    def fetch(remote):
        fetched.append(remote)
        depth = remote.url.count("/x")
        return merging([f"{remote.url}/x{n}" for n in range(10 if depth < 8 else 0)]).encode()

    (finding,) = parse(merging(["http://a"]), fetch).findings
    assert f"more than {limits.MAX_REFERENCES} other configs" in finding.text
    assert len(fetched) == limits.MAX_REFERENCES


def test_the_size_of_referenced_configs_is_counted_in_total():
    allowed = []

    def fetch(remote):
        allowed.append(remote.max_bytes >> 20)
        return merging([]).encode().ljust(30 << 20)

    (finding,) = parse(merging([f"http://a/{n}" for n in range(9)]), fetch).findings
    assert "64 MiB in total" in finding.text and allowed == [64, 34, 4]


@pytest.mark.parametrize("suffix", ["", "x"], ids=["the same URLs", "new URLs"])
def test_a_cycle_that_branches_gives_one_error(suffix):
    def fetch(remote):
        base = remote.url if suffix else "http://a/"
        return merging([f"{base}{suffix}{n}" for n in range(5)]).encode()

    (finding,) = parse(merging(["http://a/0"]), fetch).findings
    assert "nested deeper" in finding.text if suffix else "refers to itself" in finding.text


def test_many_findings_are_abridged_and_errors_are_kept():
    files = "".join(f"- {{path: /etc/{n}, permissions: 420}}\n" for n in range(300))
    findings = parse(f"{CLOUD}write_files:\n{files}- {{path: /usr/x}}").findings
    assert len(findings) == MAX_FINDINGS + 1 and findings[-1].text.startswith("101 more")
    assert findings[-2].level is Level.ERROR

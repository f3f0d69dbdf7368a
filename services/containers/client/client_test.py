import threading

import pytest

from services.containers.api.errors import NotFound
from services.containers.client import Client, parse_locator, transports


def test_hosts_run_in_parallel_and_an_error_stops_nothing_else():
    items = [parse_locator(text) for text in ("a/1", "b/1", "1", "a/2")]
    all_hosts, threads = threading.Barrier(3, timeout=30), {}

    def work(item):
        threads[str(item)] = threading.current_thread()
        if item.name == "1":
            all_hosts.wait()
        if str(item) == "a/1":
            raise NotFound("missing")
        return str(item)

    outcomes = Client().each(items, work)
    assert [outcome.value for outcome in outcomes] == [None, "b/1", "1", "a/2"]
    assert outcomes[0].error.message == "missing"
    assert threads["1"] is threading.current_thread() and threads["a/1"] is threads["a/2"]


def test_a_defect_in_a_thread_is_not_lost():
    with pytest.raises(ZeroDivisionError):
        Client().each(map(parse_locator, ["a/1", "b/0"]), lambda item: 1 / int(item.name))


@pytest.mark.parametrize(
    ("settings", "expected"),
    [({}, True), ({"port": "2222"}, False), ({"proxyjump": "bastion"}, False)],
)
def test_a_forwarded_port_or_a_jump_is_another_machine(settings, expected):
    own = {"hostname": "127.0.0.1", "port": "22"}
    assert transports._is_this_machine(own | settings) == expected

"""The web console's page "Cluster", on a machine that runs etcd and fleet by itself."""

from tests.console.containers_page import submit
from tests.console.session import Console
from tests.harness.scenario import expect_equal

_START = r"""
systemctl start etcd fleet
cd "$(mktemp -d)"
printf '[Service]\nExecStart=/usr/bin/sleep infinity\n' | tee web@.service >db.service
printf '[X-Fleet]\nMachineMetadata=disk=ssd\n' >>db.service
fleetctl start web@1 web@2
fleetctl start --no-block db
etcdctl put /services/web/1 10.0.0.11:8080
etcdctl put /services/web/2 10.0.0.12:8080
"""
_STATE = "systemctl is-active web@2 || true"
_MARKUP = "<b>bold</b> &amp;"


def use_fleet(console: Console) -> None:
    """Find out why a unit waits, stop and start another one, and cordon the machine."""
    console.run(_START)
    console.open("/cluster")
    console.wait_for_text("#units", "disk=ssd")
    console.click(_named("Stop web@2.service"))
    submit(console)
    expect_equal(console.run(_STATE).strip(), "inactive", "the stopped unit")
    console.click(_named("Start web@2.service"))
    console.wait_for_text("#notices", "launched")
    expect_equal(console.run(_STATE).strip(), "active", "the started unit")
    console.click("#tab-machines")
    console.click("#machines button", "Cordon")
    console.click("#machines button", "Uncordon")
    console.wait_for_text("#machines button", "Cordon")


def use_etcd(console: Console) -> None:
    """Find the leader, edit a key, and see a change from outside arrive."""
    console.open("/cluster")
    console.click("#tab-etcd")
    console.wait_for_text("#members", "Leader")
    console.click("#tab-keys")
    console.type("#prefix", "/services/web/")
    console.press_enter()
    console.click(_named("Edit /services/web/1"))
    console.type("#field-value", _MARKUP)
    submit(console)
    value = console.run("etcdctl get --print-value-only /services/web/1").strip()
    expect_equal(value, _MARKUP, "the edited key")
    console.wait_for_text("#keys", _MARKUP)
    console.run("etcdctl put /services/web/3 10.0.0.13:8080")
    console.wait_for_text("#keys", "10.0.0.13:8080")
    console.wait_for_text("#changes", "/services/web/3")


def _named(name: str) -> str:
    return f'[aria-label="{name}"]'

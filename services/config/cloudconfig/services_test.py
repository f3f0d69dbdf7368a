import pytest

from services.config.cloudconfig import read
from services.config.desired import Context, Unit


def desired(coreos):
    return read(f"#cloud-config\ncoreos: {coreos}\n", Context()).desired


@pytest.mark.parametrize(
    ("coreos", "values"),
    [
        ("{update: {reboot_stratgy: off}}", [("REBOOT_STRATGY", "off")]),
        ("{update: {reboot-strategy: no}}", [("REBOOT_STRATEGY", "no")]),
        ("{locksmith: {window-begin: '04:00'}}", [("LOCKSMITHD_WINDOW_BEGIN", "04:00")]),
        ("{units: [{name: locksmith, mask: true}]}", [("REBOOT_STRATEGY", "off")]),
        ("{units: [{name: locksmithd.service, command: stop}]}", []),
    ],
)
def test_limits_on_reboots_reach_the_update_agent(coreos, values):
    assert [pair for file in desired(coreos).env_files for pair in file.values] == values


def test_stopping_updates_also_stops_reboots():
    units = desired("{units: [{name: update_engine.service, command: stop}]}").units
    assert Unit("locksmithd.service", command="stop") in units


@pytest.mark.parametrize("section", ["etcd", "etcd2"])
@pytest.mark.parametrize(("value", "text"), [("false", "false"), ("no", "false"), ("on", "true")])
def test_v2_api_can_be_turned_off(section, value, text):
    (unit,) = desired(f"{{{section}: {{enable-v2: {value}}}}}").units
    assert unit.drop_ins[0].content == f'[Service]\nEnvironment="ETCD_ENABLE_V2={text}"\n'

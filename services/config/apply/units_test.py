import pytest

from services.config.apply.plan import plan
from services.config.desired import DesiredState, File, Link, Unit
from services.config.predict.simulation import Simulation
from services.config.predict.testkit import image


def planned(**fields):
    result = plan(DesiredState(**fields), Simulation(image()))
    lines = [str(step) for step in (*result.steps, *result.commands)]
    return [line.removeprefix("run ") for line in lines if line.startswith("run ")], result.notes


def test_a_user_preset_is_applied_for_all_users():
    text = (
        b"\xef\xbb\xbfdisable podman.socket\r\nenable podman*.timer\nenable podman.s*\ndisable *\n"
    )
    commands, _ = planned(files=(File("/etc/systemd/user-preset/a.preset", text),))
    assert commands == [
        "systemctl --global --quiet enable podman-auto-update.timer podman.service",
        "systemctl --global --quiet disable podman.socket",
    ]


def test_a_system_preset_does_not_override_the_units_of_the_config():
    text = b"enable etcd.service\nenable fleet.service\nenable getty@.service tty2\n"
    commands, _ = planned(
        files=(File("/etc/systemd/system-preset/a.preset", text),),
        units=(Unit("fleet.service", enabled=False),),
    )
    assert "systemctl --no-reload --quiet enable etcd.service getty@tty2.service" in commands


def test_the_unit_of_an_extension_is_enabled_after_the_merge():
    units = (Unit("kubelet.service", enabled=True),)
    commands, notes = planned(files=(File("/etc/extensions/k.raw", b"x"),), units=units)
    assert not notes and commands[:2] == [
        "systemd-sysext refresh",
        "systemctl --no-reload --quiet enable kubelet.service",
    ]
    _, notes = planned(links=(Link("/etc/extensions/k.raw", "/dev/null"),), units=units)
    assert notes == ("kubelet.service does not exist on this system",)


@pytest.mark.parametrize(
    ("name", "text", "unit"),
    [
        ("a.container", b"", "a.service"),
        ("a.pod", b"", "a-pod.service"),
        ("a.container", b"[Container]\nServiceName=web\n", "web.service"),
    ],
)
def test_the_unit_of_a_quadlet_can_be_started(name, text, unit):
    files = (File(f"/etc/containers/systemd/{name}", text),)
    commands, notes = planned(files=files, units=(Unit(unit, command="start"),))
    assert (commands[-1], notes) == (f"systemctl start {unit}", ())


def test_a_misspelled_update_unit_is_turned_off():
    commands, _ = planned(units=(Unit("update_engine.service", command="stop"),))
    assert commands == ["systemctl stop update-engine.service"]


@pytest.mark.parametrize(
    ("path", "command"),
    [
        ("/etc/sysctl.conf", "systemctl restart systemd-sysctl.service"),
        ("/etc/pki/ca-trust/source/anchors/a.pem", "update-ca-certificates"),
        ("/etc/ld.so.conf.d/a.conf", "ldconfig -X"),
        (
            "/etc/flatcar/enabled-sysext.conf",
            "systemctl --no-block start strake-extensions.service",
        ),
    ],
)
def test_a_changed_file_is_reloaded(path, command):
    assert command in planned(files=(File(path, b"new"),))[0]


def test_modules_are_loaded_before_their_settings_are_applied():
    files = (File("/etc/sysctl.d/a.conf", b"a"), File("/etc/modules-load.d/a.conf", b"a"))
    units = [command.split()[-1] for command in planned(files=files)[0]]
    assert units == ["'systemd-modules-load.*'", "strake-zram.service", "systemd-sysctl.service"]

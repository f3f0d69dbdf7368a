"""What breaks without a failed unit is a problem, and SSH decides whether an update is kept."""

import json
from contextlib import contextmanager

import pytest

from tests.harness.scenario.shell import fail, output, retry, succeed
from tests.plugins.machines import TINY_IMAGE_TAR
from tools.lab import Lab

CHECKS = "/usr/lib/strake/health"
HANDSHAKE = "ssh-keyscan -T 60 -t ed25519 127.0.0.1"
PODMAN_RUN = (
    f"{TINY_IMAGE_TAR} | podman import - localhost/tiny;"
    " systemd-run --scope podman run --detach --cgroups disabled --name app"
)
"""In a scope of its own, the container outlives the lab's command."""
TYPO = "/etc/ssh/sshd_config.d/typo.conf"


@pytest.fixture(scope="module")
def system(way):
    with Lab(way) as lab:
        system = lab.start("one")
        succeed(system, "systemctl is-system-running --wait")
        yield system


@contextmanager
def changed(system, change, undo):
    try:
        succeed(system, change)
        yield
    finally:
        succeed(system, undo)


def problems(system):
    """Return the message of each kind, as a user without any rights sees it."""
    listed = json.loads(output(system, "runuser -u nobody -- strakectl health --json || :"))
    return {problem["kind"]: problem["message"] for problem in listed["problems"]}


def test_a_new_machine_has_no_problem_and_asks_root_nothing(system):
    assert problems(system).keys() <= {"disk-low", "update-failed"}
    assert output(system, "systemctl show -P NAccepted strake-user-units.socket") == "0"


def test_ssh_must_listen_unless_it_is_masked(system):
    undo = "systemctl unmask ssh.socket; systemctl start ssh.socket"
    with changed(system, "systemctl stop ssh.socket", undo):
        assert "ssh.socket" in problems(system)["unit-stopped"]
        assert "ssh.socket is not active" in fail(system, CHECKS)
        succeed(system, f"systemctl mask ssh.socket; {CHECKS}")
        assert "unit-stopped" not in problems(system)


def test_a_typo_in_the_settings_of_sshd_is_named_and_correcting_it_is_enough(system):
    with changed(system, f"umask 077; echo 'PermitRootLogn no' >{TYPO}", f"rm {TYPO}"):
        assert f"line 1 of {TYPO}" in problems(system)["ssh-settings"]
        assert "25-sshd exited" in fail(system, CHECKS)
        succeed(system, f"for try in $(seq 7); do {HANDSHAKE} && exit 1; done; true")
    assert "ssh-ed25519" in output(system, HANDSHAKE)
    assert not problems(system).keys() & {"ssh-settings", "unit-failed"}


def test_after_an_update_sshd_must_start(system):
    script = f"""systemctl stop ssh.service; touch /run/strake/boot-count; {CHECKS}
    systemctl is-active ssh.service; systemctl stop ssh.service
    printf '[Service]\\nExecStartPre=false\\nRestart=no\\n' |
        systemctl edit --runtime --stdin --drop-in=zz ssh.service"""
    undo = "rm /run/strake/boot-count; systemctl revert ssh.service; systemctl reset-failed"
    with changed(system, script, undo):
        assert "25-sshd exited" in fail(system, CHECKS)


def test_only_a_machine_with_another_release_reboots_to_fall_back(system):
    script = """mount -t tmpfs none /boot; mkdir -p /boot/EFI/Linux; touch /run/strake/boot-count
    printf '[Service]\\nExecStart=\\nExecStart=touch /run/rebooted\\n' |
        systemctl edit --runtime --stdin strake-fall-back.service"""
    fall_back = "touch /boot/EFI/Linux/{}.efi; systemctl start strake-fall-back; ls /run"
    with changed(system, script, "umount /boot; rm /run/strake/boot-count"):
        assert "rebooted" not in output(system, fall_back.format("new+2-1"))
        assert "rebooted" in output(system, fall_back.format("old"))


def test_a_container_that_podman_keeps_restarting(system):
    script = f"{PODMAN_RUN} --network none --restart always localhost/tiny sh -c 'exit 1'"
    with changed(system, script, "podman rm --force --time 0 app"):
        retry(
            system, "test $(podman inspect --format '{{.RestartCount}}' app) -gt 3", 120, interval=2
        )
        assert "container-restarting" in problems(system)
    assert "container-restarting" not in problems(system)


def test_the_firewall_reads_fedoras_file_and_keeps_published_ports(system):
    script = f"""{PODMAN_RUN} --publish 8123:80 localhost/tiny sleep 600
    mkdir -p /etc/sysconfig; echo 'table inet fedora {{}}' >/etc/sysconfig/nftables.conf"""
    with changed(system, script, "podman rm --force --time 0 app"):
        for verb in ("start", "reload", "restart", "stop"):
            tables = output(system, f"systemctl {verb} nftables; nft list tables")
            assert ("fedora" in tables) == (verb != "stop")
            retry(system, "nft list table inet netavark | grep 8123", 90)
    script = "echo 'table inet own {}' >/etc/nftables.conf; systemctl start nftables"
    tables = output(system, f"{script}; nft list tables")
    assert "own" in tables and "fedora" not in tables


def test_a_device_whose_key_networkd_may_not_read(system):
    netdev = r"[NetDev]\nName=wg0\nKind=wireguard\n[WireGuard]\nPrivateKeyFile=/etc/wg.key\n"
    script = f"""openssl rand -base64 32 >/etc/wg.key; chmod 600 /etc/wg.key
    printf '{netdev}' >/etc/systemd/network/wg0.netdev; networkctl reload"""
    with changed(system, script, "rm /etc/systemd/network/wg0.netdev"):
        assert "wg0.netdev does not exist" in problems(system)["network"]


def test_the_bundle_lacks_what_systemd_quotes(system):
    script = """echo 'export STRIPE=one hunter2' >/etc/app.env
    systemd-run --quiet --wait --property=EnvironmentFile=/etc/app.env true
    journalctl --sync; journalctl --grep=hunter2 >/dev/null
    tar -xzOf "$(strakectl support-bundle)" """
    content = output(system, script)
    assert "invalid environment assignment" in content and "hunter2" not in content


def test_the_sandbox_of_the_metrics_hides_nothing_from_them(system):
    def series(command):
        return [line.rpartition(" ")[0] for line in output(system, command).splitlines()]

    succeed(system, "systemd-analyze security --threshold=30 strake-metrics@0.service")
    script = f"echo Typo >{TYPO}; systemctl start strake-metrics.socket"
    with changed(system, script, f"rm {TYPO}"):
        assert series("curl -fsS http://127.0.0.1:9101/metrics") == series("strakectl metrics")


def test_rules_that_were_flushed_by_hand(system):
    script = f"""echo 'table inet own {{ chain a {{ drop; }}; }}' >/etc/nftables.conf
    systemctl restart nftables
    {PODMAN_RUN} --publish 8123:80 localhost/tiny sleep 600; systemctl start podman-firewall"""
    with changed(system, script, "podman rm --force --time 0 app; systemctl stop nftables"):
        for table, unit in (("netavark", "podman-firewall"), ("own", "nftables")):
            assert "firewall" not in problems(system)
            hint = f"systemctl reload-or-restart {unit}"
            assert hint in fail(system, f"nft flush table inet {table}; strakectl health")
            succeed(system, hint)
    assert "firewall" not in problems(system)


def test_rules_that_will_not_load_at_the_next_boot(system):
    with changed(system, "systemctl enable nftables", "systemctl disable --now nftables"):
        assert "not active" in problems(system)["firewall"]
        succeed(system, "systemctl start nftables")
        assert "firewall" not in problems(system)
        succeed(system, "echo typo >>/etc/nftables.conf")
        assert "next boot" in problems(system)["firewall"]


def test_a_host_key_that_sshd_will_refuse(system):
    with changed(system, "chmod 644 /etc/ssh/*_key", "chmod 600 /etc/ssh/*_key"):
        assert "host key" in problems(system)["ssh-settings"]


@pytest.mark.parametrize(
    "program", ["/usr/bin/bash", "/usr/lib/openssh/sshd-auth", "/usr/lib/*/security/pam_unix.so"]
)
def test_after_an_update_sshd_must_serve_a_client(system, program):
    script = f"touch /run/strake/boot-count; {CHECKS}; mount --bind /usr/bin/false {program}"
    with changed(system, script, f"rm /run/strake/boot-count; umount {program}"):
        assert "sshd serves no client" in fail(system, CHECKS)


def test_logins_that_are_off_on_purpose_or_by_accident(system):
    with changed(system, "touch /etc/nologin", "rm /etc/nologin"):
        succeed(system, "/usr/lib/strake/try-ssh-login")
    with changed(system, "touch /run/nologin", "rm /run/nologin"):
        fail(system, "/usr/lib/strake/try-ssh-login", reason="serves no client")
        assert "/run/nologin" in problems(system)["unit-stopped"]
    with changed(system, "systemctl mask sshd.service", "systemctl unmask sshd.service"):
        assert "SSH is still on" in problems(system)["ssh-settings"]


def test_after_an_update_sshd_must_see_the_keys(system):
    script = """install -D -o core /dev/null ~core/.ssh/authorized_keys
    printf '[Service]\\nProtectHome=yes\\n' | systemctl edit --runtime --stdin ssh.service
    systemctl restart ssh.service"""
    with changed(system, script, "systemctl revert ssh.service; systemctl stop ssh.service"):
        assert "its unit hides" in fail(system, "/usr/lib/strake/try-ssh-login")


def test_a_missing_list_of_revoked_keys(system):
    with changed(system, f"echo RevokedKeys /etc/gone >{TYPO}", f"rm {TYPO}"):
        assert "RevokedKeys" in problems(system)["ssh-settings"]


def test_iptables_rules_that_will_not_load_at_the_next_boot(system):
    rules = "/var/lib/iptables/rules-save"
    script = f"""mkdir -p /var/lib/iptables
    printf '*filter\\n-A INPUT -p tcp --dport 9 -m state --state NEW -j DROP\\nCOMMIT\\n' >{rules}
    systemctl enable --now iptables-restore"""
    with changed(system, script, "systemctl disable iptables-restore"):
        assert "firewall" not in problems(system)
        succeed(system, f"sed -i s/dport/dprot/ {rules}")
        assert "next boot" in problems(system)["firewall"]

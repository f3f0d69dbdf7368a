"""The Vagrant box, driven the way Vagrant and a user would drive it."""

import re
import tarfile
from pathlib import Path

from tests.harness.disks import RawDisk
from tests.harness.mocks.registry import serve_registry
from tests.harness.programs import package_tree
from tests.plugins.machines import Boot, log_in, root
from tests.plugins.outputs import built
from tools.vm import Programs
from tools.vm.spec import HostServer

VAGRANTFILE = Path("os/vagrant/Vagrantfile")
USER_DATA = """\
#cloud-config
coreos:
  units:
  - name: told.service
    command: start
    content: |
      [Service]
      Type=oneshot
      RemainAfterExit=yes
      ExecStart=/bin/sh -c 'echo $private_ipv4 >/run/told'
"""
REGISTRY = """\
[[registry]]
prefix = "docker.io"
location = "%s:80"
insecure = true
"""
HELLO = """\
[Unit]
Description=My Service
After=docker.service
Requires=docker.service

[Service]
ExecStart=/bin/bash -c '/usr/bin/docker start -a hello || /usr/bin/docker run --name hello busybox \
/bin/sh -c "while true; do echo Hello World; sleep 1; done"'
ExecStop=/usr/bin/docker stop -t 1 hello

[Install]
WantedBy=multi-user.target
"""


def inline(name: str) -> str:
    """Return an inline shell script from the Vagrantfile, with Ruby's escapes resolved."""
    found = re.search(rf"^{name} = <<~SHELL\n(.*?)^SHELL$", VAGRANTFILE.read_text(), re.S | re.M)
    assert found
    return found[1].replace(r"\\n", r"\n")


def test_vagrant_quick_start(boot: Boot, programs: Programs, tmp_path: Path) -> None:
    with tarfile.open(built("os/image/formats:vagrant", "vagrant.box") / "vagrant.box") as box:
        box.extractall(tmp_path)
    disk = tmp_path / "disk.raw"
    programs.run("qemu-img", "convert", "-O", "raw", next(tmp_path.glob("*.vmdk")), disk)
    busybox = package_tree("tests") / "bin/busybox"
    with (
        serve_registry(busybox) as registry,
        boot(
            "core-01", disk=RawDisk(disk, programs), server=HostServer(registry.server_port)
        ) as machine,
    ):
        log_in(machine)
        assert "vagrant insecure public key" in machine.ssh("cat ~/.ssh/authorized_keys").text
        settings = "/etc/containers/registries.conf.d/registry.conf"
        machine.ssh(f"sudo tee {settings}", stdin=(REGISTRY % HostServer.ADDRESS).encode())

        for name, args in (("ADDRESS", "core-01 172.17.8.101"), ("GIVE", "")):
            machine.ssh("cat >/tmp/vagrantfile-user-data", stdin=USER_DATA.encode())
            machine.ssh(f"sudo bash -e -s {args}", stdin=inline(name).encode())
        machine.ssh("until [ -e /run/told ]; do sleep 0.2; done")
        assert root(machine, "hostname") == "core-01"

        assert machine.ssh("docker run busybox /bin/echo hello world").text == "hello world\n"
        machine.ssh("sudo tee /etc/systemd/system/hello.service", stdin=HELLO.encode())
        machine.ssh("sudo systemctl enable hello.service && sudo systemctl start hello.service")
        machine.ssh("journalctl -f -u hello.service | grep -m 1 'Hello World'")

"""Run commands from the CoreOS, Flatcar and Fedora CoreOS manuals verbatim, and check the output.

The commands run as the user `core`, and unit files are copied from the manuals. `STEPS` works on
any lab system. `VM_STEPS` includes reboots, so it needs a virtual machine. No external registry is
contacted: the system runs a mock registry, whose busybox image is built from the system's files.
"""

import re
import shlex
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.harness.mocks import registry
from tests.harness.scenario.context import Context
from tools.lab import System

_PORT = 5000
# The start timeout is disabled, because emulation on a busy host can stretch seconds to minutes.
# hello.service pulls its image at boot, and does not try again.
_REGISTRY = f"""\
[Unit]
Before=hello.service
[Service]
TimeoutStartSec=infinity
ExecStart=/usr/bin/python3 /var/lib/registry.py {_PORT} /var/lib/busybox.tar
ExecStartPost=/bin/bash -c 'until (: </dev/tcp/127.0.0.1/{_PORT}) 2>/dev/null; do sleep 0.2; done'
[Install]
WantedBy=multi-user.target
"""
# This installs the mock registry, whose source is the standard input, as a mirror of docker.io. It
# also lets podman start containers on a system that lacks the `pids` controller.
_PREPARE = f"""\
cat >/var/lib/registry.py
grep -q pids /sys/fs/cgroup/cgroup.controllers || {{
  mkdir -p /etc/containers/containers.conf.d
  printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
}}
tar -C / -cf /var/lib/busybox.tar bin lib lib64 usr/bin/sh usr/bin/dash usr/bin/cat usr/bin/echo \\
  usr/bin/sleep usr/bin/true usr/lib64/ld-linux-x86-64.so.2 \\
  usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2 usr/lib/x86_64-linux-gnu/libc.so.6
mkdir -p /etc/containers/registries.conf.d
cat >/etc/containers/registries.conf.d/50-own.conf <<END
[[registry]]
location = "docker.io"
[[registry.mirror]]
location = "127.0.0.1:{_PORT}"
insecure = true
END
printf %s {shlex.quote(_REGISTRY)} >/etc/systemd/system/registry.service
systemctl enable --now registry
"""
_HELLO = """\
[Unit]
Description=MyApp
After=docker.service
Requires=docker.service

[Service]
TimeoutStartSec=0
ExecStartPre=-/usr/bin/docker kill busybox1
ExecStartPre=-/usr/bin/docker rm busybox1
ExecStartPre=/usr/bin/docker pull busybox
ExecStart=/usr/bin/docker run --name busybox1 busybox /bin/sh -c "trap 'exit 0' INT TERM; \
while true; do echo Hello World; sleep 1; done"

[Install]
WantedBy=multi-user.target
"""
_TCP = """\
[Unit]
Description=Docker Socket for the API

[Socket]
ListenStream=2375
BindIPv6Only=both
Service=docker.service

[Install]
WantedBy=sockets.target
"""
_PROXY = """\
[Service]
Environment="HTTP_PROXY=http://proxy.example.com:8080"
"""
_MISSING_ENV_FILE = """\
[Service]
EnvironmentFile=/etc/bare.env
ExecStart=/usr/bin/true
[Install]
WantedBy=multi-user.target
"""
_MISSING_DEPENDENCY = """\
[Unit]
Requires=early-docker.service

[Service]
ExecStart=/usr/bin/sleep infinity

[Install]
WantedBy=multi-user.target
"""
_DATE = """\
[Unit]
Description=Prints date into /tmp/date file

[Service]
Type=oneshot
ExecStart=/usr/bin/sh -c '/usr/bin/date >> /tmp/date'
"""
_TIMER = """\
[Unit]
Description=Run date.service every 10 minutes

[Timer]
OnCalendar=*:0/10
"""
_FAILURE = """\
[Service]
Type=oneshot
ExecStart=/usr/bin/false
RemainAfterExit=yes

[Install]
WantedBy=multi-user.target
"""
_ADD_CA = """\
sudo openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -subj /CN=Own \\
  -keyout own.key -out /etc/ssl/certs/own.pem
sudo update-ca-certificates
openssl verify /etc/ssl/certs/own.pem
openssl verify -no-CApath -CAfile /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/own.pem"""
_SSH_PORT = """\
[Socket]
ListenStream=
ListenStream=222
"""
_RESTART_SSH = "sudo systemctl daemon-reload\nsudo systemctl restart sshd.socket"
_KUBERNETES = """\
cat <<EOF | sudo tee /etc/modules-load.d/k8s.conf
overlay
br_netfilter
EOF

sudo modprobe overlay
sudo modprobe br_netfilter && echo loaded

cat <<EOF | sudo tee /etc/sysctl.d/k8s.conf
net.bridge.bridge-nf-call-iptables  = 1
net.bridge.bridge-nf-call-ip6tables = 1
net.ipv4.ip_forward                 = 1
EOF

sudo sysctl --system
sysctl net.ipv4.ip_forward"""
_EPHEMERAL = """\
[Mount]
What=tmpfs
Where=/media/ephemeral
Type=tmpfs
"""
_REPLACE_SSHD_CONFIG = """\
sudo cp /etc/ssh/sshd_config sshd_config
echo 'AllowUsers core' | sudo tee /etc/ssh/sshd_config
sudo systemctl restart sshd.socket
ssh -i given -o BatchMode=yes -o StrictHostKeyChecking=no 127.0.0.1 echo still in
sudo cp sshd_config /etc/ssh/sshd_config"""
_FIREWALL = """\
*filter
-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p tcp -m tcp --dport 4001 -j DROP
COMMIT
"""
_MISSING_DISK = "LABEL=gone /var/gone ext4 defaults,x-systemd.device-timeout=5s 0 2\n"


@dataclass(frozen=True, slots=True)
class Step:
    """Shell commands from a manual, and a regular expression that their output must match.

    `file` is the path and contents of a file to write first. If `reboots` is set, the machine is
    then rebooted before the commands run.
    """

    description: str
    commands: str
    expected: str = ""
    file: tuple[str, str] = ("", "")
    reboots: bool = False

    def run(self, system: System, prefix: str = "") -> tuple[bool, str]:
        """Run `prefix` and the commands as `core`. Return whether they passed, and their output."""
        path, text = self.file
        if path:
            system.run(f"mkdir -p $(dirname {path}); cat >{path}", stdin=text.encode())
        if self.reboots:
            system.reboot()
        command = f"su - core -c {shlex.quote(prefix + self.commands)} 2>&1"
        output = system.run(command, check=False).text.strip()
        return re.search(self.expected, output, re.MULTILINE) is not None, output


STEPS = (
    Step("run a container", "docker run busybox /bin/echo hello world", "^hello world$"),
    Step("docker and sudo docker share images", "sudo docker images", "busybox"),
    Step(
        "run a container from a unit",
        "sudo systemctl enable /etc/systemd/system/hello.service\n"
        "sudo systemctl start hello.service\n"
        "journalctl -f -u hello.service | grep -m 1 ': Hello World'",
        r"docker\[\d+\]: Hello World",
        ("/etc/systemd/system/hello.service", _HELLO),
    ),
    Step("list the unit's container", "docker ps", "busybox1"),
    Step(
        "container output is not logged twice",
        "journalctl CONTAINER_NAME=busybox1 | grep -c 'Hello World'",
        r"^0$",
    ),
    Step(
        "bind-mount a missing directory",
        "docker run -v /var/data/new:/data busybox /bin/sh -c 'echo kept >/data/file'\n"
        "cat /var/data/new/file",
        "^kept$",
    ),
    Step(
        "commit a container",
        "docker run --name changed busybox /bin/sh -c 'echo new >/file'\n"
        "docker commit changed me/new\ndocker run me/new /bin/cat /file",
        "^new$",
    ),
    Step("stop the unit", "sudo systemctl stop hello.service && docker ps -q", r"^$"),
    Step(
        "expose the Docker API over TCP",
        "sudo systemctl enable docker-tcp.socket\nsudo systemctl stop docker\n"
        "sudo systemctl start docker-tcp.socket\nsudo systemctl start docker\n"
        "docker -H tcp://127.0.0.1:2375 ps",
        "CONTAINER ID",
        ("/etc/systemd/system/docker-tcp.socket", _TCP),
    ),
    Step(
        "configure an HTTP proxy",
        "sudo systemctl daemon-reload\nsudo systemctl restart docker\n"
        "docker run busybox /bin/sh -c 'echo $HTTP_PROXY'",
        "^http://proxy.example.com:8080$",
        ("/etc/systemd/system/docker.service.d/http-proxy.conf", _PROXY),
    ),
    Step(
        "start a timer's service",
        "sudo systemctl start date.service\ncat /tmp/date",
        "20[0-9][0-9]",
        ("/etc/systemd/system/date.service", _DATE),
    ),
    Step(
        "start a timer",
        "sudo systemctl start date.timer\nsystemctl list-timers --no-pager",
        r"date\.timer +date\.service",
        ("/etc/systemd/system/date.timer", _TIMER),
    ),
    Step(
        "a missing environment file is reported",
        "sudo systemctl enable --now bare.service || strakectl health || true\n"
        "sudo systemctl reset-failed bare.service\nsudo systemctl disable bare.service",
        r"bare\.service has failed; it needs /etc/bare\.env, which does not exist",
        ("/etc/systemd/system/bare.service", _MISSING_ENV_FILE),
    ),
    Step(
        "a missing dependency is reported",
        "sudo systemctl enable lost.service\nstrakectl health || true",
        r"lost\.service is enabled, but needs early-docker\.service, which does not exist",
        ("/etc/systemd/system/lost.service", _MISSING_DEPENDENCY),
    ),
    Step(
        "disabling the unit clears the report",
        "sudo systemctl disable lost.service\nstrakectl health | grep -c lost.service || true",
        r"^0$",
    ),
    Step(
        "failed units are listed at login",
        "sudo systemctl start failure.service\nbash -lic true\n"
        "sudo systemctl reset-failed failure.service",
        r"^Failed units: \d+$(?s:.*)^  failure\.service$",
        ("/etc/systemd/system/failure.service", _FAILURE),
    ),
    Step(
        "change the SSH port",
        f"{_RESTART_SSH}\nsystemctl status --no-pager sshd.socket",
        r"Listen: \S+:222 \(Stream\)",
        ("/etc/systemd/system/sshd.socket.d/10-sshd-listen-ports.conf", _SSH_PORT),
    ),
    Step(
        "restore the SSH port",
        f"sudo rm -r /etc/systemd/system/sshd.socket.d\n{_RESTART_SSH}\n"
        "systemctl status --no-pager sshd.socket",
        r"Listen: \S+:22 \(Stream\)",
    ),
    Step("add a custom CA", _ADD_CA, r"own\.pem: OK\n\S+own\.pem: OK$"),
    Step(
        "write and read an etcd key",
        "sudo systemctl start etcd-member\netcdctl put message Hello\netcdctl get message",
        r"^OK\nmessage\nHello$",
    ),
    Step(
        "write an etcd key with the v2 API",
        "etcdctl set /message Hello\ncurl -sS http://127.0.0.1:2379/v2/keys/message\n"
        "sudo systemctl stop etcd-member",
        r'^Hello\n.*"value":"Hello"',
    ),
    Step(
        "add a user",
        "sudo useradd -m -G sudo,wheel,docker alice\ngetent passwd alice",
        "/bin/bash$",
    ),
    Step(
        "add an SSH key",
        "ssh-keygen -q -t ed25519 -N '' -f new\n"
        "cat new.pub | update-ssh-keys -a laptop\nupdate-ssh-keys -l",
        "^laptop 1$",
    ),
    Step(
        "apply a cloud-config manually",
        "ssh-keygen -q -t ed25519 -N '' -f given\n"
        "printf '#cloud-config\\nssh_authorized_keys: [%s]\\n' \"$(cat given.pub)\" >user-data\n"
        "sudo coreos-cloudinit --from-file user-data && echo applied",
        "^applied$",
    ),
    Step("replace sshd_config", _REPLACE_SSHD_CONFIG, "^still in$"),
    Step(
        "mount storage under /media",
        "sudo systemctl start media-ephemeral.mount\nfindmnt -no FSTYPE /media/ephemeral",
        "^tmpfs$",
        ("/etc/systemd/system/media-ephemeral.mount", _EPHEMERAL),
    ),
    Step("--link prints a hint", "docker run --link web:web busybox true", "docker network create"),
    Step(
        "install a program in /opt/bin",
        "sudo mkdir -p /opt/bin\nsudo cp /usr/bin/echo /opt/bin/own\nown as core\nsudo own as root",
        r"^as core\nas root$",
    ),
    Step("sbin is in PATH", "sysctl -n kernel.ostype", "Linux"),
    Step("set the host name", "sudo hostnamectl set-hostname coreos1\nhostname", r"^coreos1$"),
    Step(
        "set the time zone", "sudo timedatectl set-timezone America/New_York\ndate +%Z", "^E[SD]T$"
    ),
    Step("set the locale", "sudo localectl set-locale LANG=C.UTF-8\nlocalectl", r"LANG=C\.UTF-8"),
    Step("log to the journal", "logger -t me hello\njournalctl --no-pager -t me", "hello"),
    Step("look up a PID", "pidof systemd", r"\b1$"),
    Step("become root with run0", "run0 id -u", r"^0\b"),
    Step("Kubernetes prerequisites", _KUBERNETES, r"^loaded$(?s:.*)^net\.ipv4\.ip_forward = 1$"),
    Step("a missing tool suggests toolbox", "bash -ic 'dig .'", "toolbox dig"),
    Step(
        "a missing tool under sudo suggests toolbox",
        "bash -lic 'sudo tcpdump -i any'",
        "toolbox tcpdump",
    ),
    Step("rpm-ostree lists the deployments", "rpm-ostree status", "Deployments:"),
    Step(
        "lsmod lists a module, or says that the lean kernel has it built in",
        "bash -ic 'lsmod | grep br_netfilter'",
        r"br_netfilter +\d+|built in",
    ),
    Step("show the update status", "update_engine_client -status", "CURRENT_OP=UPDATE_STATUS_IDLE"),
)
_WAIT_FOR_BOOT = "systemctl is-system-running --wait"
VM_STEPS = (
    # This step needs a virtual machine too, because systems in namespaces share the host's swap.
    Step("disable swap for Kubernetes", "sudo swapoff -a && swapon", r"\A\Z"),
    Step(
        "enable a firewall",
        "sudo systemctl enable --now iptables-restore.service\nsudo iptables -S INPUT",
        "--dport 4001 -j DROP",
        ("/var/lib/iptables/rules-save", _FIREWALL),
    ),
    Step(
        "enable units and a restarting container",
        "sudo systemctl enable hello.service lost.service\n"
        "docker run -d --restart=always --name web busybox sleep infinity",
        "^[0-9a-f]{64}$",
    ),
    Step(
        "containers run after a reboot",
        "until docker ps | grep -q busybox1 || systemctl is-failed hello; do sleep 1; done\n"
        f"{_WAIT_FOR_BOOT}\ndocker ps --format '{{{{.Names}}}}' | sort",
        r"^busybox1\nweb$",
        reboots=True,
    ),
    Step(
        "a unit that cannot start is reported at login",
        "bash -lic true",
        r"lost\.service is enabled, but needs early-docker\.service",
    ),
    Step("the firewall is restored", "sudo iptables-save", "--dport 4001 -j DROP"),
    Step("no ordering cycles", "sudo journalctl -q -t systemd -g 'ordering cycle'", r"\A\Z"),
    Step(
        "a missing disk causes emergency mode",
        "cat /run/motd.d/50-emergency",
        r"^EMERGENCY MODE(?s:.*)\bvar-gone\.mount\b",
        ("/etc/fstab", _MISSING_DISK),
        reboots=True,
    ),
    Step(
        "leave emergency mode",
        "sudo sed -i /gone/d /etc/fstab\nsudo systemctl daemon-reload\nsudo systemctl default\n"
        f"{_WAIT_FOR_BOOT}\ncat /run/motd.d/50-emergency\nsystemctl is-active ssh.socket",
        "No such file(?s:.*)^active$",
    ),
    Step(
        "request a factory reset", "sudo touch /boot/start-over /boot/flatcar/first_boot", r"\A\Z"
    ),
    Step(
        "the machine is reset",
        f"{_WAIT_FOR_BOOT}\nls /opt/bin\nsudo ls /boot /boot/flatcar",
        r"^running\nls: .*/opt/bin(?!(?s:.*)(start-over|first_boot))",
        reboots=True,
    ),
)
"""Steps that need a virtual machine. They continue from the state that `STEPS` leaves."""


def run(context: Context, *, vm: bool) -> None:
    """Run all steps that the machine allows, even after one has failed."""
    with context.lab(vm=vm) as lab:
        steps = (*STEPS, *VM_STEPS) if vm else STEPS
        for step, output in run_steps(lab.start("one"), context.log, steps):
            context.show(f"\n{step.description}:\n{step.commands}\n{output}\n")
            context.record_failure(step.description)


def run_steps(
    system: System, log: Callable[[str], None], steps: Iterable[Step] = STEPS
) -> Iterator[tuple[Step, str]]:
    """Run the steps, and yield each step whose output does not match, along with that output."""
    system.run(_PREPARE, stdin=Path(registry.__file__).read_bytes())
    for step in steps:
        passed, output = step.run(system)
        log(f"{'ok  ' if passed else 'FAIL'}  {step.description}: {step.commands.splitlines()[-1]}")
        if not passed:
            yield step, output

import pytest

from services.config import ctl
from services.config.desired import Context
from services.config.machine import Node
from services.config.predict import keys, sudoers
from services.config.predict.inventory import Inventory
from services.config.predict.testkit import (
    HASH,
    KEY,
    KEY_LINES,
    SERVICE,
    SSHD_LINES,
    SUDOERS_LINES,
    butane,
    check,
    cloud,
    file,
    image,
    messages,
    unit,
)

ANN = {"name": "ann", "ssh_authorized_keys": [KEY]}
OWNED = {"user": {"name": "ann"}, "group": {"name": "ann"}}
KEY_FILE = "/home/ann/.ssh/authorized_keys"
SSH_DIRECTORY = {"path": "/home/ann/.ssh", **OWNED}
V2_WATCH = "ExecStart=etcdctl watch --recursive /a"
DOCKER = file("/etc/flatcar/enabled-sysext.conf", "docker\n")


def ann(**more):
    return butane(users=[{**ANN, **more}])


def with_file(path, text="x", **more):
    return butane(files=[file(path, text, **more)])


def sshd(text, **user):
    return butane(users=[{**ANN, **user}], files=[file("/etc/ssh/sshd_config.d/a.conf", text)])


def key_file(directory=SSH_DIRECTORY, **more):
    files = [file(KEY_FILE, KEY, **more)]
    return butane(users=[{"name": "ann"}], directories=[directory], files=files)


def service(text, **sections):
    return butane(units=[unit("a.service", f"[Service]\n{text}\n")], **sections)


def mount(kind, name="var-data.mount", what="/dev/disk/by-label/data"):
    return butane(units=[unit(name, f"[Mount]\nWhat={what}\nWhere=/var/data\nType={kind}\n")])


def drop_in(name, text):
    return butane(units=[{"name": name, "dropins": [{"name": "a.conf", "contents": text}]}])


LOCKOUTS = {
    "its shell /bin/zsh does not exist": ann(shell="/bin/zsh"),
    "its shell is /sbin/nologin": ann(shell="/sbin/nologin"),
    "its shell /etc/hosts is not executable": ann(shell="/etc/hosts"),
    "core cannot log in: its shell": butane(users=[{"name": "core", "shell": "/usr/bin/fish"}]),
    "it has no SSH key and no password": butane(users=[{"name": "ann"}]),
    "no SSH key and a locked password": cloud(users=[{"name": "ann", "passwd": f"!{HASH}"}]),
    "only on the console": butane(users=[{"name": "ann", "password_hash": HASH}]),
    "truncated or damaged": ann(ssh_authorized_keys=[KEY[:-8]]),
    "expired on 2020-01-02": cloud(users=[{**ANN, "expiredate": "2020-01-02"}]),
    "nobody can log in: core does not exist": butane(
        users=[{"name": "core", "should_exist": False}]
    ),
    "ann may not read /var/home/ann/.ssh/authorized_keys": key_file(mode=0o600),
    "ann may not read /var/home/ann/.ssh:": key_file({"path": "/home/ann/.ssh", "mode": 0o700}),
    "(mode 0666), which sshd's StrictModes rejects": key_file(mode=0o666, **OWNED),
    "(mode 0777), which sshd's StrictModes rejects": key_file({**SSH_DIRECTORY, "mode": 0o777}),
    "belongs to core, which sshd's StrictModes": key_file(user={"name": "core"}),
    "sshd does not read /home/core/.ssh/authorized_keys.d": with_file(
        "/home/core/.ssh/authorized_keys.d/a", KEY
    ),
    '"AllowUsers core" in /etc/ssh/sshd_config.d/a.conf does not include': sshd("AllowUsers core"),
    '"DenyGroups sudo"': sshd("DenyGroups sudo", groups=["sudo"]),
    '"PubkeyAuthentication no"': sshd("Match User a*\nPubkeyAuthentication no"),
    '"PermitRootLogin no"': sshd("PermitRootLogin no", name="root"),
    "requires a method that it cannot use": sshd("AuthenticationMethods publickey,password"),
    "excludes all of its keys": sshd("PubkeyAcceptedAlgorithms rsa-sha2-512"),
    "sshd treats it as locked": sshd("UsePAM no", name="core"),
    "excludes ssh-ed25519": sshd("HostKeyAlgorithms rsa-sha2-512"),
    'did you mean "PasswordAuthentication"': sshd("PasswordAuthenticaton no"),
    "no host key exists": with_file(
        "/etc/ssh/sshd_config", "HostKey /etc/ssh/ssh_host_rsa_key", overwrite=True
    ),
    "which others can read, so nobody": with_file("/etc/ssh/ssh_host_ed25519_key"),
    "ssh.socket is masked": butane(units=[{"name": "sshd.socket", "mask": True}]),
    "ssh.socket is masked, disabled": butane(units=[{"name": "sshd.socket", "enabled": False}]),
    "disabled or stopped": cloud(coreos={"units": [{"name": "sshd.socket", "command": "stop"}]}),
    "ssh.service is masked": butane(units=[{"name": "ssh.service", "mask": True}]),
    "no port after it": drop_in("sshd.socket", "[Socket]\nListenStream=\n"),
    "it configures the network": butane(units=[{"name": "systemd-networkd.service", "mask": True}]),
    "while /etc/nologin exists": with_file("/etc/nologin"),
    'no group dokcer, so a new group without rights is created: did you mean "docker"': ann(
        groups=["dokcer"]
    ),
    'did you mean "sudo"': cloud(users=[{**ANN, "groups": ["admin"]}]),
    "`groups` has no effect on core": cloud(users=[{"name": "core", "groups": ["kvm"]}]),
    "asks for a password, and it has none": ann(groups=["wheel"]),
    "core cannot use sudo": with_file("/etc/sudoers.d/core", "# nothing\n"),
    "syntax error": with_file("/etc/sudoers.d/a", "core ALL=(ALL) NOPASSWD ALL\n"),
    'its name contains "."': with_file("/etc/sudoers.d/a.conf", "core ALL=(ALL) ALL\n"),
    "use mode 0440": with_file("/etc/sudoers.d/a", "core ALL=(ALL) ALL\n", mode=0o666),
}

WITHOUT_EFFECT = {
    "ListenStream=2222": sshd("Port 2222"),
    "ListenStream=10.0.0.1:22": sshd("ListenAddress 10.0.0.1"),
    "does not turn SSH off": butane(units=[{"name": "sshd.service", "mask": True}]),
    "the image has no dockerd": with_file("/etc/docker/daemon.json", "{}"),
    "the image has no containerd": with_file("/etc/containerd/config.toml"),
    "the image has no chronyd": with_file("/etc/chrony.conf", "# /etc/chrony.conf\n"),
    "the image has no cron: use a timer": cloud(write_files=[{"path": "/etc/cron.d/a"}]),
    "systemd-networkd manages": with_file("/etc/sysconfig/network/ifcfg-eth0"),
    "zfs in /etc/flatcar/enabled-sysext.conf": with_file(DOCKER["path"], "zfs\n"),
    "only names that end in .conf": with_file("/etc/sysctl.d/90-own"),
    "systemd-network may not read": with_file("/etc/systemd/network/a.network", mode=0o600),
    "Europe/Berlin": butane(
        links=[{"path": "/etc/localtime", "target": "../usr/share/zoneinfo/Europe/Berln"}]
    ),
    "/home/core/.config belongs to root": with_file(
        "/home/core/.config/app/settings", user={"name": "core"}
    ),
    "name each unit": with_file("/etc/systemd/user-preset/a.preset", "enable *\n"),
    "as that unit does not exist": with_file("/etc/systemd/user-preset/a.preset", "enable a.timer"),
    "the image has no mount.nfs, so the options": mount("auto", what="host:/share"),
    "the image has no mount.nfs4": with_file("/etc/fstab", "a:/b /var/b nfs4 clientaddr=::1\n"),
    "the kernel has no cifs file system": mount("auto", what="//host/share"),
    "it must be named var-data.mount": mount("ext4", "data.mount"),
    "the kernel has no btrfs": with_file("/etc/fstab", "/dev/sdb /var/data btrfs defaults\n"),
    "mounts /dev/vdb, a name that can change": mount("ext4", what="/dev/vdb"),
    "fstab mounts /dev/nvme1n1p2, a name": with_file("/etc/fstab", "/dev/nvme1n1p2 /var/a ext4\n"),
    "names the user polkitd, which does not": with_file(
        "/etc/tmpfiles.d/a.conf", "d /var/lib/a 0700 polkitd root -\n"
    ),
    "names the group ssh_keys, which does not": with_file(
        "/etc/tmpfiles.d/a.conf", '# z /x - no no\nz "/var/a b" 0640 0 :ssh_keys\n'
    ),
    "leaves port 22 open": butane(
        files=[file("/etc/ssh/sshd_config.d/a.conf", "Port 2222\n")],
        units=[
            {
                "name": "sshd.socket",
                "dropins": [{"name": "a.conf", "contents": "[Socket]\nListenStream=2222\n"}],
            }
        ],
    ),
    "/data in /etc/fstab cannot be mounted": with_file("/etc/fstab", "/dev/sdb /data ext4 rw\n"),
    "is mounted only while the config is applied": butane(
        filesystems=[{"device": "/dev/sdb", "format": "ext4", "path": "/var/data"}]
    ),
    "system disk of most machines": butane(disks=[{"device": "/dev/vda", "wipe_table": True}]),
    'dokcer.service does not exist on this system: did you mean "docker.service"': butane(
        units=[{"name": "dokcer.service", "enabled": True}]
    ),
    "turning it off has no effect: did": butane(units=[{"name": "dokcer.service", "mask": True}]),
    "kubelet.service does not exist": drop_in("kubelet.service", "[Service]\nNice=1\n"),
    "read as update-engine.service": butane(
        units=[{"name": "update_engine.service", "mask": True}]
    ),
    "/usr/bin/wget does not exist: use curl": service("ExecStart=/usr/bin/wget x"),
    "/opt/bin/app does not exist": service("ExecStart=/opt/bin/app"),
    "app does not exist: use /opt/bin/app": service(
        "ExecStart=app", files=[file("/opt/bin/app", "#!/bin/sh\n", mode=0o755)]
    ),
    "not executable (mode 0644)": service(
        "ExecStart=/opt/a", files=[file("/opt/a", "#!/bin/sh\n")]
    ),
    "does not begin with": service("ExecStart=/opt/a", files=[file("/opt/a", "ls", mode=0o755)]),
    "interpreter perl does not exist": with_file("/opt/a", "#!/usr/bin/env perl\n", mode=0o755),
    "the script cannot run": "#!/bin/zsh\n",
    "the user app does not exist": service("User=app\nExecStart=true"),
    "needs /etc/app.env": service("EnvironmentFile=/etc/app.env\nExecStart=true"),
    'ExecStrat=: did you mean "ExecStart"': service("ExecStrat=true"),
    "it belongs in [Unit]": service("After=network.target\nExecStart=true"),
    "requires Type=oneshot": service("ExecStart=true\nExecStart=true"),
    "a second ExecStart=": drop_in("etcd.service", "[Service]\nExecStart=/usr/bin/etcd\n"),
    "it needs b.service, which does not": service("ExecStart=true\n[Unit]\nRequires=b.service"),
    'did you mean "multi-user.target"': service(
        "ExecStart=true\n[Install]\nWantedBy=multiuser.target"
    ),
    "it activates a.service": butane(units=[unit("a.timer", "[Timer]\nOnCalendar=daily\n")]),
    "has no [Install] section": cloud(
        coreos={"units": [{"name": "a.service", "enable": True, "content": SERVICE}]}
    ),
    'did you mean "fstrim.timer"': butane(units=[{"name": "fstrim.service", "enabled": True}]),
    "/etc/a.sh does not exist": service("ExecStart=/bin/bash /etc/a.sh"),
    "contains ${PORT}": drop_in("sshd.socket", "[Socket]\nListenStream=${PORT}\n"),
    "has no Image=": with_file("/etc/containers/systemd/a.container", "[Container]\nimage=a\n"),
    "contains {{ token }}": with_file("/etc/app.conf", "token = {{ token }}\n"),
    "contains ${server_ip}": with_file("/etc/app.conf", "server = ${server_ip}\n"),
    "contains ${var.name}": service("ExecStart=echo ${var.name}"),
    "contains <YOUR_TOKEN>": service("ExecStart=echo <YOUR_TOKEN>"),
    "contains <%= @name %>": with_file("/etc/app.conf", "name <%= @name %>\n"),
    "$private_ipv4 in /etc/app.conf is not replaced": with_file("/etc/app.conf", "$private_ipv4"),
    "FLEET_METADATA=role is invalid": cloud(coreos={"fleet": {"metadata": "role"}}),
    "FLEET_AGENT_TTL=soon": with_file("/etc/fleet/fleet.conf", "agent_ttl=soon\n"),
    "FLEET_PUBLIC_IP=10.0.0 is not": cloud(coreos={"fleet": {"public-ip": "10.0.0"}}),
    "ETCD_LISTEN_PEER_URLS=": cloud(coreos={"etcd2": {"listen-peer-urls": "$private_ipv4:2380"}}),
    "ETCD_PEERS has no effect": cloud(coreos={"etcd": {"peers": "10.0.0.1:7001"}}),
    "expected HOST:PORT": cloud(coreos={"etcd": {"addr": "$private_ipv4"}}),
    "a.service: it was written for etcd's v2 API": service(V2_WATCH),
    "add Environment=ETCDCTL_API=2": service(
        "ExecStart=/opt/watch",
        files=[file("/opt/watch", f"#!/bin/sh\n{V2_WATCH[10:]}", mode=0o755)],
    ),
    "uses 172.17.0.1, but this machine does not have": cloud(
        coreos={"etcd2": {"advertise-client-urls": "http://172.17.0.1:2379"}}
    ),
    "uses docker0": service("ExecStart=ip address show docker0"),
    "DOCKER_OPTS has no effect": drop_in("docker.service", "[Service]\nEnvironment=DOCKER_OPTS=-D"),
}


@pytest.mark.costly
@pytest.mark.parametrize("expected", [*LOCKOUTS, *WITHOUT_EFFECT])
def test_a_warning_names_the_cause(expected):
    result = check({**LOCKOUTS, **WITHOUT_EFFECT}[expected])
    warnings = [finding.text for finding in result.findings if finding.level == "warning"]
    assert any(expected in text for text in warnings), result.findings
    assert result.exit_status == 0


CORRECT = {
    "an administrator": ann(groups=["sudo", "docker"], shell="/bin/sh"),
    "a password for sudo": ann(groups=["wheel"], password_hash=HASH),
    "a sudo rule": cloud(users=[{**ANN, "sudo": "ALL=(ALL) NOPASSWD:ALL"}]),
    "a group of the config": butane(groups=[{"name": "dev"}], users=[{**ANN, "groups": ["dev"]}]),
    "an XFS disk": mount("xfs"),
    "an NFS share": with_file("/etc/fstab", "a:/b /var/b nfs vers=4.2,addr=192.0.2.1\n"),
    "a system account": butane(users=[{"name": "app", "system": True}]),
    "the account of a service": service("User=app\nExecStart=true", users=[{"name": "app"}]),
    "an account from sysusers.d": service(
        "User=app\nExecStart=true", files=[file("/etc/sysusers.d/a.conf", "u app -\n")]
    ),
    "a dynamic user": service("DynamicUser=yes\nUser=app\nExecStart=true"),
    "keys from GitHub": cloud(users=[{"name": "ann", "ssh_import_id": ["gh:ann"]}]),
    "a key file": key_file(mode=0o600, **OWNED),
    "a key file in a private group": key_file(mode=0o660, **OWNED),
    "password logins": sshd(
        "PasswordAuthentication yes", ssh_authorized_keys=[], password_hash=HASH
    ),
    "only the new user may log in": sshd("AllowUsers ann@10.0.0.*\nPermitRootLogin no\nPort 22"),
    "a shell of the config": butane(
        users=[{**ANN, "shell": "/opt/sh"}], files=[file("/opt/sh", "#!/bin/sh\n", mode=0o755)]
    ),
    "a socket as on CoreOS": cloud(
        coreos={
            "units": [
                {
                    "name": "sshd.socket",
                    "command": "restart",
                    "content": "[Socket]\nListenStream=2222\nFreeBind=true\nAccept=yes\n",
                }
            ]
        }
    ),
    "the sshd_config of CoreOS": with_file(
        "/etc/ssh/sshd_config",
        "UsePrivilegeSeparation sandbox\nSubsystem sftp internal-sftp\nPermitRootLogin no\n"
        "AllowUsers core\nPasswordAuthentication no\nChallengeResponseAuthentication no\n",
        overwrite=True,
    ),
    "no home directory": ann(no_create_home=True),
    "keys in a directory of root": butane(
        users=[{"name": "ann"}],
        files=[
            file("/etc/ssh/keys/ann", KEY),
            file("/etc/ssh/sshd_config.d/a.conf", "AuthorizedKeysFile /etc/ssh/keys/%u"),
        ],
    ),
    "another SSH port": drop_in("sshd.socket", "[Socket]\nListenStream=\nListenStream=222\n"),
    "sshd without its socket": butane(
        units=[{"name": "ssh.socket", "mask": True}, {"name": "ssh.service", "enabled": True}],
        files=[file("/etc/ssh/sshd_config.d/a.conf", "Port 2222")],
    ),
    "files that are read": butane(
        files=[
            file("/etc/sysctl.conf", "vm.swappiness = 1\n"),
            file("/etc/profile.env", "export A=${B}\n"),
            file("/etc/pki/ca-trust/source/anchors/a.pem"),
            file("/etc/systemd/user-preset/a.preset", "enable podman-auto-update.timer\n"),
        ]
    ),
    "Docker Engine": butane(
        files=[DOCKER, file("/etc/docker/daemon.json", '{"dns": ["172.17.0.1"]}')],
        units=[
            unit("a.service", "[Unit]\nRequires=containerd.service\n[Service]\nExecStart=ctr\n")
        ],
    ),
    "a file for a container": service(
        "ExecStart=podman run -v /etc/chrony.conf:/etc/chrony.conf chrony",
        files=[file("/etc/chrony.conf")],
    ),
    "a downloaded program": service(
        "ExecStartPre=curl -o /opt/bin/app https://example.org/app\nExecStart=/opt/bin/app"
    ),
    "an optional command": service("ExecStartPre=-/usr/bin/wget x\nExecStart=/bin/true"),
    "variables and formats": service(
        "ExecStart=sh -c 'docker inspect -f {{.Id}} ${NAME} $${a} %%s'",
        files=[
            file("/opt/a.sh", "echo ${HOME} ${a:-b} <in >out\n"),
            file("/etc/app/a.tmpl", "{{ name }}"),
            file("/etc/app/b.conf", "# {{ name }}\n<Directory>\n"),
        ],
    ),
    "a Quadlet": butane(
        files=[file("/etc/containers/systemd/db.container", "[Container]\nImage=a\n")],
        units=[unit("a.service", f"[Unit]\nRequires=db.service dev-sdb.device\n{SERVICE}")],
    ),
    "a disk": butane(
        filesystems=[
            {
                "device": "/dev/disk/by-id/a",
                "format": "ext4",
                "path": "/var/data",
                "with_mount_unit": True,
            }
        ]
    ),
    "no automatic reboots": cloud(coreos={"update": {"reboot-strategy": "off"}}),
    "a proxy": cloud(
        coreos={
            "etcd2": {
                "proxy": "on",
                "listen-client-urls": "http://0.0.0.0:4001",
                "initial-cluster": "a=http://10.0.0.1:2380",
            }
        }
    ),
    "addresses of etcd 0.4": cloud(coreos={"etcd": {"addr": "$private_ipv4:4001"}}),
    **{
        f"ETCDCTL_API in {path}": service(
            f"EnvironmentFile=-/etc/environment\n{V2_WATCH}",
            files=[file(path, text, overwrite=True)],
        )
        for path, text in {
            "/etc/environment": "ETCDCTL_API=2\n",
            "/etc/systemd/system/a.service.d/a.conf": "[Service]\nEnvironment=ETCDCTL_API=2\n",
            "/etc/systemd/system/service.d/a.conf": "[Service]\nEnvironment=ETCDCTL_API=2\n",
            "/etc/systemd/system.conf.d/a.conf": "[Manager]\nDefaultEnvironment=ETCDCTL_API=2\n",
        }.items()
    },
    "an open cluster": cloud(
        coreos={
            "etcd2": {
                "listen-client-urls": "http://0.0.0.0:2379",
                "advertise-client-urls": "http://$private_ipv4:2379",
            },
            "fleet": {"public-ip": "$public_ipv4", "metadata": "role=web", "agent-ttl": "30s"},
            "units": [
                {"name": f"{name}.service", "command": "start"} for name in ("etcd2", "fleet")
            ],
        }
    ),
}


@pytest.mark.costly
@pytest.mark.parametrize("name", CORRECT)
def test_a_correct_config_has_no_findings(name):
    found = messages(CORRECT[name]).splitlines()
    assert ["the cluster is open" in line for line in found] == (
        [True] if name == "an open cluster" else []
    )


def test_the_web_console_needs_its_extension():
    settings = [file("/etc/cockpit/cockpit.conf", "[Session]\nIdleTimeout=15\n")]
    units = [{"name": "cockpit.socket", "dropins": [{"name": "a.conf", "contents": "[Socket]"}]}]
    found = messages(butane(files=settings, units=units))
    assert "cockpit.socket does not exist on this system: it comes with the cockpit" in found
    assert "/etc/cockpit/cockpit.conf has no effect" in found
    enabled = file("/etc/strake/extensions.conf", "cockpit\n")
    assert messages(butane(files=[*settings, enabled], units=units)) == ""
    assert 'mean "cockpit"' in messages(with_file("/etc/strake/extensions.conf", "cokpit"))


def test_the_web_console_does_not_excuse_other_missing_units():
    enabled = file("/etc/strake/extensions.conf", "cockpit\n")
    config = butane(files=[enabled], units=[{"name": "nginx.service", "enabled": True}])
    assert "nginx.service does not exist" in messages(config)


@pytest.mark.parametrize("text", SSHD_LINES)
def test_the_syntax_of_sshd_config(text):
    assert ("sshd does not start" not in messages(sshd(text))) is SSHD_LINES[text]


@pytest.mark.parametrize("line", SUDOERS_LINES)
def test_the_syntax_of_sudoers(line):
    assert sudoers.is_valid(line) is SUDOERS_LINES[line]


@pytest.mark.parametrize("line", KEY_LINES)
def test_the_syntax_of_keys(line):
    assert (not keys.problem(line)) is KEY_LINES[line]


def test_a_private_key_is_named_but_not_quoted():
    text = "-----BEGIN OPENSSH PRIVATE KEY-----\nsecret\n"
    found = messages(with_file("/home/core/.ssh/authorized_keys", text))
    assert "is a private key" in found and "secret" not in found


def test_a_file_system_whose_module_is_not_loaded_yet_is_known():
    machine = Inventory.loads(image().dumps())
    machine.add("/usr/lib/modules/6.12", Node("directory", 0o755))
    aliases = b"alias fs-btrfs btrfs\n"
    machine.add("/usr/lib/modules/6.12/modules.alias", Node("file"), content=aliases)
    config = with_file("/etc/fstab", "/dev/a /var/a btrfs\n/dev/b /var/b zfs\n", overwrite=True)
    (finding,) = ctl.check(config.encode(), machine, Context()).findings
    assert "the kernel has no zfs" in finding.text

import base64
import gzip
from textwrap import dedent

import pytest

from services.config.cloudconfig import read
from services.config.desired import Context, DropIn, EnvFile, File, Level, Unit, User

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHlcOKy4JcJ5Fr0yHFuEDWF84T3jUHsmIcPR8c2wF0mi me"
CONTEXT = Context("node1", {"private_ipv4": "10.0.0.1"})
HOSTS = b"127.0.0.1 localhost\n::1 localhost\n127.0.0.1 node1\n"


def desired(text, context=CONTEXT):
    return read(dedent(text), context).desired


def messages(text, context=CONTEXT):
    return [str(finding) for finding in read(dedent(text), context).findings]


def test_files():
    compressed = base64.encodebytes(gzip.compress(b"packed\n")).decode().replace("\n", "\n      ")
    state = desired(f"""
write_files:
  - path: /etc/motd
    content: |
      Hello\tyou
  - path: opt//bin/../bin/tool
    permissions: 0755
    owner: core:docker
    encoding: gzip+base64
    content: |
      {compressed}
  - {{path: /run/x, permissions: "4750", owner: core}}
  - {{path: /etc/raw, content: !!binary /wA=}}
""")
    assert state.files == (
        File("/etc/motd", b"Hello\tyou\n", 0o644),
        File("/opt/bin/tool", b"packed\n", 0o755, "core", "docker", own_parents=True),
        File("/run/x", b"", 0o4750, "core", own_parents=True),
        File("/etc/raw", b"\xff\0", 0o644),
    )
    assert state.first_boot_only is False


@pytest.mark.parametrize(
    "encoding", ["gz", "gzip", "b64", "base64", "gz+b64", "gz+base64", "gzip+b64"]
)
def test_encodings(encoding):
    data = gzip.compress(b"text") if "gz" in encoding else b"text"
    data = base64.b64encode(data) if "64" in encoding else data
    content = f"!!binary {base64.b64encode(data).decode()}"
    text = f"write_files: [{{path: /etc/x, encoding: {encoding}, content: {content}}}]"
    assert desired(text).files[0].content == b"text"


def test_undecodable_content_rejects_all_but_ssh_keys():
    text = f"""
        hostname: x
        ssh_authorized_keys: ["{KEY}"]
        write_files: [{{path: /etc/x, encoding: b64, content: "${{cert}}"}}]
        """
    result = read(dedent(text), CONTEXT)
    assert result.desired is None and result.keys == (KEY,)
    assert 'cannot be decoded as "b64"' in result.findings[0].text


def test_users():
    state = desired(f"""
        ssh-authorized-keys:
          - " {KEY} "
        users:
          - name: elroy
            passwd: $6$salt$hash
            groups: [sudo, "docker,wheel"]
            ssh-authorized-keys: ["{KEY}"]
            gecos: The boy
            homedir: /var/elroy
            no-create-home: true
            primary-group: staff
            no-user-group: yes
            no-log-init: true
            system: on
            shell: /bin/sh
          - name: core
            passwd: "*"
        """)
    assert state.users == (
        User(
            "elroy",
            password="$6$salt$hash",
            keys=(KEY,),
            comment="The boy",
            home="/var/elroy",
            create_home=False,
            primary_group="staff",
            groups=("sudo", "docker", "wheel"),
            create_user_group=False,
            shell="/bin/sh",
            system=True,
        ),
        User("core", password="*"),
        User("core", keys=(KEY,)),
    )


def test_units():
    state = desired("""
        coreos:
          units:
            - name: hello.service
              command: start
              enable: true
              content: |
                [Service]
                ExecStart=/bin/true
            - name: docker.service
              drop-ins:
                - name: 50-proxy.conf
                  content: "[Service]"
                - name: nothing.conf
            - {name: etcd.service, mask: true, content: "[Unit]"}
            - {name: 0.network, runtime: true, enable: true, command: restart, content: "[Match]"}
            - {name: a@1.service, runtime: true, command: try-restart}
        """)
    assert state.units == (
        Unit("hello.service", "[Service]\nExecStart=/bin/true\n", enabled=True, command="start"),
        Unit("docker.service", drop_ins=(DropIn("50-proxy.conf", "[Service]"),)),
        Unit("etcd.service", masked=True),
        Unit("0.network", "[Match]", masked=False, runtime=True),
        Unit("a@1.service", masked=False, runtime=True, command="try-restart"),
    )


def test_services():
    state = desired(r"""
        coreos:
          etcd:
            snapshot: true
            snapshot-count: 10
            http_read_timeout: 1.5
          etcd2:
            proxy: on
            discovery: # to do
            debug: false
            election_timeout: 0x10
            name: 'the "first"'
          fleet:
            metadata: hostname=%H,ip=$private_ipv4
            engine-reconcile-interval: 2
            etcd_servers: [http://a, http://b]
          flannel:
            interface: $private_ipv4
            etcd_prefix: /net
          oem: {id: box, name: The box, version-id: 1.0.0}
        """)
    assert {unit.name: (unit.runtime, unit.drop_ins) for unit in state.units} == {
        name: (True, (DropIn("20-cloudinit.conf", "\n".join(["[Service]", *lines, ""])),))
        for name, lines in {
            "etcd.service": [
                'Environment="ETCD_HTTP_READ_TIMEOUT=1.5"',
                'Environment="ETCD_SNAPSHOT=true"',
                'Environment="ETCD_SNAPSHOTCOUNT=10"',
            ],
            "etcd2.service": [
                'Environment="ETCD_ELECTION_TIMEOUT=16"',
                r'Environment="ETCD_NAME=the \"first\""',
                'Environment="ETCD_PROXY=on"',
            ],
            "fleet.service": [
                'Environment="FLEET_ENGINE_RECONCILE_INTERVAL=2"',
                'Environment="FLEET_ETCD_SERVERS=http://a,http://b"',
                'Environment="FLEET_METADATA=hostname=%H,ip=10.0.0.1"',
            ],
        }.items()
    }
    flannel, oem = state.files
    assert flannel.path == "/run/flannel/options.env"
    assert flannel.content == b"FLANNELD_ETCD_PREFIX=/net\nFLANNELD_IFACE=10.0.0.1"
    assert oem.path == "/etc/oem-release"
    assert oem.content == (
        b'ID=box\nVERSION_ID=1.0.0\nNAME="The box"\nHOME_URL=""\nBUG_REPORT_URL=""\n'
    )


def test_updates():
    state = desired(
        """
        coreos:
          update: {reboot-strategy: off, group: beta}
          locksmith: {window-start: Thu 23:00, window-length: 1h}
        """,
        Context(),
    )
    values = (
        ("REBOOT_STRATEGY", "off"),
        ("GROUP", "beta"),
        ("LOCKSMITHD_REBOOT_WINDOW_START", '"Thu 23:00"'),
        ("LOCKSMITHD_REBOOT_WINDOW_LENGTH", "1h"),
    )
    assert state.env_files == (EnvFile("/etc/coreos/update.conf", values),)
    assert state.units == (Unit("locksmithd.service", masked=True, runtime=True, command="stop"),)


def test_no_updates_after_update_engine_was_stopped():
    state = desired("coreos: {units: [{name: update-engine.service, command: stop}]}")
    assert Unit("update-engine.timer", command="stop") in state.units


def test_hostname_hosts_and_environment():
    state = desired("hostname: core-01\nmanage_etc_hosts: localhost")
    assert state.hostname == "core-01"
    assert state.files[0].path == "/etc/hosts"
    assert b"127.0.0.1 core-01\n" in state.files[0].content
    assert b"127.0.0.1 node1\n" in desired("manage-etc-hosts: localhost").files[0].content
    assert desired("manage_etc_hosts: true").files == (File("/etc/hosts", HOSTS, 0o644),)
    assert state.env_files == (EnvFile("/etc/environment", (("COREOS_PRIVATE_IPV4", "10.0.0.1"),)),)
    assert desired("write_files: [{path: /etc/environment, content: A=1}]").env_files == ()


def test_duplicate_keys_are_merged():
    state = desired(
        """
        write_files: [{path: /etc/a}]
        coreos: {update: {group: beta}}
        write_files: [{path: /etc/b}]
        coreos: {update: {server: x}}
        hostname: a
        hostname: b
        """,
        Context(),
    )
    assert [file.path for file in state.files] == ["/etc/a", "/etc/b"]
    assert state.env_files[0].values == (("GROUP", "beta"), ("SERVER", "x"))
    assert state.hostname == "b"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"ssh_authorized_keys: {KEY}", User("core", keys=(KEY,))),
        (f"ssh_authorized_keys: |\n  {KEY}\n  {KEY}", User("core", keys=(KEY, KEY))),
        ("users: {name: joe, groups: [sudo, docker]}", User("joe", groups=("sudo", "docker"))),
        ("coreos: {units: [{name: docker, enable: 'true'}]}", Unit("docker.service", enabled=True)),
        (
            "coreos: {units: [{name: docker.service, command: Restart}]}",
            Unit("docker.service", command="restart"),
        ),
        ("write_files: [{path: /etc/x, permissions: 0o600}]", File("/etc/x", mode=0o600)),
        ("write_files: [{path: /etc/x, encoding: utf8, content: x}]", File("/etc/x", b"x", 0o644)),
        ("hostname: my_host", "my-host"),
    ],
)
def test_unambiguous_errors_are_corrected_with_a_warning(text, expected):
    result = read(text, CONTEXT)
    state = result.desired
    assert expected in (*state.users, *state.units, *state.files, state.hostname)
    assert result.findings and {finding.level for finding in result.findings} == {Level.WARNING}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("coreos: {units: [{command: start}]}", "a unit without a name is skipped"),
        ("coreos: {units: [{name: ../x.service}]}", "not a valid unit name"),
        ("coreos: {update: {group: __CHANNEL__}}", "__CHANNEL__ was not filled in"),
        ("ssh_authorized_keys: ['${KEY}']", "${KEY} is not a public key"),
        ("users: [{name: a, passwd: secret}]", "passwd must be a hash"),
        ("users: [{gecos: a}]", "a user without a name is skipped"),
        ("users: [{name: 'a:b'}]", "not a valid user name"),
        ("write_files: [{content: x}]", "a file without a path is skipped"),
        (
            'coreos: {units: [{name: srv-a.mount, content: "[Mount]\\nWhere=/srv/a"}]}',
            "/srv/a is behind a symlink",
        ),
        ("hostname: '{{ name }}'", "line 1: error: {{ name }}: not a valid hostname"),
        ("manage_etc_hosts: template", "line 1: error: invalid value template"),
        ("hostname: a\n---\nhostname: b", "line 2: warning: a second YAML document starts here"),
        ("hostname: a\nhostname: b", 'line 2: warning: duplicate key "hostname"'),
    ],
)
def test_remarks(text, cause):
    assert any(cause in line for line in messages(text))


def test_invalid_values_do_not_fall_back_to_permissive_defaults():
    state = desired(
        """
        coreos: {update: {reboot_strategy: never}}
        write_files: [{path: /etc/secret, permissions: 06oo}]
        """,
        Context(),
    )
    assert state.env_files[0].values == (("REBOOT_STRATEGY", "never"),)  # disables reboots
    assert state.files == ()


def test_flannel_settings_are_accepted():
    assert messages("coreos: {flannel: {interface: eth0, ip_masq: false}}", Context()) == []


def test_flannel_password_is_readable_only_by_root():
    (file,) = desired("coreos: {flannel: {etcd_username: a, etcd_password: b}}").files
    assert file.mode == 0o600


def test_warns_if_the_configured_etcd_is_not_started():
    text = """
        coreos:
          etcd: {addr: "10.0.0.1:4001"}
          units: [{name: etcd2.service, command: start}]
        """
    assert messages(text)[-1].endswith("does not start: etcd2.service reads coreos.etcd2")


def test_reports_a_missing_environment_file():
    text = """
        coreos:
          units:
            - name: docker.service
              drop-ins:
                - name: a.conf
                  content: |
                    [Service]
                    EnvironmentFile=/etc/sysconfig/docker
                    EnvironmentFile=-/etc/sysconfig/other
                    EnvironmentFile=/etc/network.env
        write_files: [{path: /etc/network.env}]
        """
    assert messages(text) == [
        "line 7: info: docker.service needs /etc/sysconfig/docker, which this config does not write"
    ]


def test_units_written_by_the_config_are_not_reported_missing():
    text = """
        coreos:
          units: [{name: x.service, command: start}, {name: y@2.service, enable: true}]
        write_files:
          - {path: /etc/systemd/system/x.service}
          - {path: /etc/systemd/system/y@.service}
        """
    assert messages(text) == []

"""The keys that come from cloud-init, and the entries that are skipped."""

import pytest

from services.config.cloudconfig import read
from services.config.desired import Context, File, Group, Level, Password, Remote, User

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHlcOKy4JcJ5Fr0yHFuEDWF84T3jUHsmIcPR8c2wF0mi me"


def desired(text):
    result = read(text, Context())
    assert [str(f) for f in result.findings if f.level is not Level.INFO] == []
    return result.desired


def skipped(text, cause):
    result = read(text, Context())
    errors = [finding.text for finding in result.findings if finding.level is Level.ERROR]
    assert any("is skipped" in error and cause in error for error in errors), errors
    return result.desired


def test_source_append_and_defer():
    first, appended, last = desired("""
write_files:
- {path: /etc/c, defer: true, source: {uri: "file:///etc/hosts"}, encoding: gz+b64}
- path: /etc/a
  source: {uri: "https://example.org/a", headers: {Authorization: Bearer x}}
  encoding: b64
  content: aGk=
- {path: /etc/b, append: true, content: x, encoding: text/plain}
""").files
    assert (first.content.fallback, first.content.headers) == (
        b"hi",
        (("Authorization", "Bearer x"),),
    )
    assert appended == File("/etc/b", append=(b"x",), keep_existing=True, once=True)
    assert last == File("/etc/c", Remote("file:///etc/hosts"), 0o644, once=True)


@pytest.mark.parametrize(
    ("rest", "cause"),
    [
        ("contents: x", '"contents" is not understood'),
        ("content: x\n  apend: true", '"apend"'),
        ("content: x\n  append: maybe", '"append" is not valid'),
        ("content: eA==\n  encodng: b64", '"encodng"'),
        ("content: x\n  perms: '0600'", '"perms"'),
        ("content: x\n  permissions: [1]", '"permissions"'),
        ("content: x\n  permissions: '64'", '"permissions"'),
        ("content: {a: b}", '"content" is not valid'),
        ("content: !vault |\n    abc", '"content" is not valid'),
        ("content: x\n  owner: {name: core}", '"owner"'),
        ("source: http://example.org/a", '"source" is not valid'),
        ("source: {url: 'http://example.org/a'}", '"url"'),
        ("source:", 'no "uri"'),
        ("source: {uri: 's3://a/b'}", "must be a URL"),
        ("source: {uri: 'http://a/b', headers: [x]}", "headers"),
        ("content: x\n  path: /etc/b", "given twice"),
        ("owner: core\n- content: x", "check dashes"),
        ("owner: core\ncontent: x", "check dashes"),
    ],
)
def test_a_file_that_is_not_understood_is_skipped(rest, cause):
    state = skipped(f"write_files:\n- path: /etc/ok\n- path: /etc/a\n  {rest}", cause)
    assert [file.path for file in state.files] == ["/etc/ok"]


@pytest.mark.parametrize("name", ["a" * 256, "a\\0b", "a/"], ids=["long", "NUL", "directory"])
def test_a_path_that_cannot_be_a_file_is_skipped(name):
    assert skipped(f'write_files: [{{path: "/etc/{name}"}}]', "path").files == ()


def test_a_comment_key_does_not_skip_a_file():
    assert read("write_files: [{path: /etc/a, comment: b}]", Context()).desired.files


@pytest.mark.parametrize(
    ("written", "mode", "warning"),
    [
        ("644", 0o644, ""),
        ("'0420'", 0o420, ""),
        ("440", 0o440, ""),
        ("420", 0o644, 'decimal, the mode "0644"'),
        ("493", 0o755, 'decimal, the mode "0755"'),
        ("384", 0o600, 'decimal, the mode "0600"'),
        ("'420'", 0o420, 'did you mean "0644"'),
        ("511", 0o511, '"0511" or "0777"'),
    ],
)
def test_decimal_permissions(written, mode, warning):
    result = read(f"write_files: [{{path: /etc/a, permissions: {written}}}]", Context())
    assert result.desired.files[0].mode == mode
    assert [warning in finding.text for finding in result.findings] == ([True] if warning else [])


def test_a_generated_hosts_file_keeps_what_is_appended():
    text = "manage_etc_hosts: true\nwrite_files: [{path: /etc/hosts, append: true, content: x}]"
    assert [file.keep_existing for file in desired(text).files] == [False, True]


def test_user_keys():
    state = desired("""
users:
- default
- name: ann
  uid: "1500"
  sudo: [ALL=(ALL) NOPASSWD:ALL, null]
  expiredate: 2040-01-02
  inactive: "5"
  create_groups: false
  ssh_import_id: [gh:ann, bob]
  plain_text_passwd: secret
  lock_passwd: false
- {name: bob, sudo: false, passwd: $6$a$b, lock_passwd: true}
- {name: core, lock_passwd: true}
""")
    urls = ("https://api.github.com/users/ann/keys", "https://launchpad.net/~bob/+sshkeys")
    assert state.users[:2] == (
        User(
            "ann",
            uid=1500,
            sudo_rules=("ALL=(ALL) NOPASSWD:ALL",),
            expires="2040-01-02",
            inactive_days=5,
            create_groups=False,
            key_urls=urls,
        ),
        User("bob", "!$6$a$b", sudo_rules=()),
    )
    assert state.passwords == (Password("ann", "secret"), Password("core", locked=True))


@pytest.mark.parametrize(
    "text", ["a, b", "[a, b]", "[[a, b], default]", "{a: true, b: {}, c: false}"]
)
def test_forms_of_users(text):
    assert desired(f"users: {text}").users == (User("a"), User("b"))


@pytest.mark.parametrize("text", ["[{a: [x, y]}, b]", "{a: 'x, y', b: }"])
def test_forms_of_groups(text):
    assert desired(f"groups: {text}").groups == (Group("a", members=("x", "y")), Group("b"))


def test_comma_separated_groups_are_named():
    result = read("users: [{name: a, groups: 'sudo,docker'}]", Context())
    assert result.desired.users[0].groups == ("sudo", "docker")
    assert result.findings[0].text.endswith("comma-separated list: sudo, docker")


@pytest.mark.parametrize(
    "rest",
    [
        "expiredat: 2001-01-01",
        "expiredate: tomorrow",
        "lock_paswd: true",
        "lock_passwd: perhaps",
        "home: /srv/a",
        "uid: -1",
        "uid: x",
        "sudo: true",
        "sudo: [ALL=(ALL) NOPASSWD: ALL]",
        "snapuser: a@example.org",
    ],
)
def test_a_user_that_is_not_understood_keeps_only_its_keys(rest):
    state = skipped(f"users:\n- name: a\n  ssh_authorized_keys: [{KEY}]\n  {rest}", "the user a")
    assert state.users == (User("a", keys=(KEY,), keys_only=True),)


def test_two_users_in_one_entry_do_not_share_their_keys():
    text = f"users:\n- name: a\n  ssh_authorized_keys: [{KEY}]\n  name: core"
    assert skipped(text, "given twice").users == ()


def test_the_user_data_of_proxmox():
    state = desired(f"""
hostname: vm
manage_etc_hosts: true
fqdn: vm.example.org
user: ann
password: $5$salt$hash
ssh_authorized_keys: [{KEY}]
chpasswd: {{expire: False}}
users: [default]
package_upgrade: true
""")
    assert (state.hostname, state.default_user) == ("vm", "ann")
    assert state.files[0].content.endswith(b"127.0.0.1 vm.example.org vm\n")
    assert [user.name for user in state.users if user.keys] == ["core", "ann"]
    assert [user.name for user in state.users if user.sudo_rules] == ["ann"]
    assert state.passwords == (Password("ann", "$5$salt$hash", hashed=True),)


def test_a_default_user_with_its_own_sudo_rule_gets_no_other_rights():
    users = desired("user: {name: a, sudo: ALL=/bin/ls}\nusers: [default]").users
    assert [rule for user in users for rule in user.sudo_rules or ()] == ["ALL=/bin/ls"]
    assert not any(user.groups for user in users)


def test_chpasswd():
    text = "chpasswd:\n  users: [{name: a, password: x, type: text}]\n  list: |\n    b:$6$s$h\n"
    assert desired(text).passwords == (
        Password("a", "x", expired=True),
        Password("b", "$6$s$h", hashed=True, expired=True),
    )
    assert skipped("chpasswd: {list: 'a:RANDOM'}", "random").passwords == ()
    assert skipped("password: x\nchpasswd: {expyre: false}", "expyre").passwords == ()
    assert skipped('password: "x\\nroot:y"', "one line").passwords == ()


def test_commands():
    boot, run = desired("""
bootcmd: [a]
runcmd:
- echo $HOME > x
- # nothing
- [chmod, 0644, "it's", $HOME, on]
""").scripts
    assert (boot.early, boot.frequency, run.early, run.frequency) == (
        True,
        "boot",
        False,
        "instance",
    )
    assert [(command.text, command.line) for command in run.commands] == [
        ("echo $HOME > x", 4),
        ("'chmod' '0644' 'it'\\''s' '$HOME' 'on'", 6),
    ]


@pytest.mark.parametrize("entry", ["cd /a: b", "[a, [b]]", "!Sub cd x", '"a\\0"'])
def test_an_invalid_command_skips_its_whole_list(entry):
    assert skipped(f"runcmd:\n- {entry}\n- rm -r *", "all of runcmd").scripts == ()


@pytest.mark.parametrize("rest", ["runtme: true", "dropins: []", "contents: x", "mask: [x]"])
def test_a_unit_that_is_not_understood_is_skipped(rest):
    text = f"coreos: {{units: [{{name: a.service, command: start, {rest}}}]}}"
    assert skipped(text, "the unit a.service").units == ()


@pytest.mark.parametrize(
    ("text", "hostname", "message"),
    [
        (f"hostname: web.{'a' * 75}", "web", "too long (79 characters, at most 64): using web"),
        (f"hostname: {'a' * 79}", None, "too long"),
        ("fqdn: web.example.org", "web", ""),
        ("hostname: a\nfqdn: b.example.org.\nprefer_fqdn_over_hostname: true", "b.example.org", ""),
        ("hostname: a\npreserve_hostname: true", None, ""),
    ],
)
def test_hostnames(text, hostname, message):
    result = read(text, Context())
    assert result.desired.hostname == hostname
    assert [message in finding.text for finding in result.findings] == ([True] if message else [])

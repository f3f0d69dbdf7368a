import pytest

from services.config.ignition import unsupported
from services.config.ignition.testkit import KEY, errors, read, warnings


def path(name):
    return {"storage": {"files": [{"path": name}]}}


def device(name):
    return {"storage": {"filesystems": [{"device": name, "format": "ext4"}]}}


def mount(name, where):
    contents = f"[Mount]\nWhat=/dev/vdb\nWhere={where}\n[Install]\nWantedBy=local-fs.target"
    return {"systemd": {"units": [{"name": name, "contents": contents, "enabled": True}]}}


@pytest.mark.parametrize(
    ("tree", "texts"),
    [
        (path("/usr/bin/tool"), ["/usr/bin/tool cannot be written", "/opt/bin"]),
        (path("/boot/grub2/user.cfg"), ["/boot/grub2/user.cfg cannot be written"]),
        (path("/data/x"), ["below /var"]),
        (
            {"storage": {"raid": [{"name": "a", "level": "raid1", "devices": ["/dev/vdb"]}]}},
            ["raid", "metal flavor"],
        ),
        (
            {"storage": {"filesystems": [{"device": "/dev/vdb", "format": "btrfs"}]}},
            ["no btrfs in this image: use ext4"],
        ),
        (device("/dev/disk/by-label/ROOT"), ["system disk", "mounted below /var"]),
        (device("/dev/disk/by-partlabel/STATE"), ["system disk"]),
        (
            {"storage": {"disks": [{"device": "/dev/vdb", "partitions": [{"label": "STATE"}]}]}},
            ["the label STATE is reserved for a system partition"],
        ),
        (mount("var.mount", "/var"), ["needs an entry in storage.filesystems"]),
        (mount("data.mount", "/data"), ["nothing can be mounted at /data"]),
        (mount("home.mount", "/home"), ["nothing can be mounted at /home"]),
        (mount("srv.mount", "/srv"), ["use Where=/var/srv in var-srv.mount"]),
        (mount("srv-a.mount", "/srv/a"), ["use Where=/var/srv/a in var-srv-a.mount"]),
        ({"kernelArguments": {"shouldNotExist": ["quiet"]}}, ["quiet cannot be removed from"]),
    ],
)
def test_unsupported_features_are_errors(tree, texts):
    found = errors(read(tree, cmdline="root=/dev/dm-0 quiet"))
    assert len(found) == 1 and all(text in found[0] for text in texts)


@pytest.mark.parametrize(
    "tree",
    [
        path("/home/core/.profile"),
        path("/usr/local/bin/tool"),
        device("/dev/vdb1"),
        {"storage": {"filesystems": [{"device": "/dev/vdb", "format": "ext4", "path": "/srv"}]}},
        mount("var-lib-data.mount", "/var/lib/data"),
        {"kernelArguments": {"shouldExist": ["quiet"], "shouldNotExist": ["nosmt"]}},
        {"passwd": {"users": [{"name": "core", "passwordHash": "zJW/EKqqIk44o"}]}},
        {
            "storage": {
                "disks": [{"device": "/dev/vdb", "partitions": [{"label": "root"}]}],
                "filesystems": [{"device": "/dev/disk/by-partlabel/root", "format": "ext4"}],
            }
        },
    ],
)
def test_supported_features_have_no_findings(tree):
    assert read(tree, cmdline="root=/dev/dm-0 quiet").findings == ()


@pytest.mark.parametrize(
    ("tree", "text"),
    [
        (path("/etc/NetworkManager/conf.d/a.conf"), "systemd-networkd manages"),
        (path("/etc/modprobe.d/a.conf"), "the kernel has no modules"),
        (
            {"passwd": {"users": [{"name": "a", "sshAuthorizedKeys": ["ssh-rsa {{KEY}}", KEY]}]}},
            '"ssh-rsa {{KEY}}" is not a public key',
        ),
        ({"passwd": {"users": [{"name": "a", "passwordHash": "secret"}]}}, "openssl passwd -6"),
    ],
)
def test_warns_about_ineffective_settings(tree, text):
    found = warnings(read(tree))
    assert len(found) == 1 and text in found[0]


@pytest.mark.parametrize(
    ("name", "unit"),
    [
        ("/var/lib/docker", "var-lib-docker"),
        ("/", "-"),
        ("/a-b/.c d/", "a\\x2db-.c\\x20d"),
        ("/.a", "\\x2ea"),
        ("/dev/disk/by-label/é", "dev-disk-by\\x2dlabel-\\xc3\\xa9"),
    ],
)
def test_escapes_paths_like_systemd(name, unit):
    assert unsupported.escape_path(name) == unit


def test_the_metal_flavor_reads_the_settings_of_modules():
    assert read(path("/etc/modules-load.d/a.conf"), cmdline="strake.flavor=metal").findings == ()


@pytest.mark.parametrize(
    ("name", "text"),
    [("/etc/modprobe.d/a.conf", "only after a reboot"), ("/etc/modules", "/etc/modules-load.d")],
)
def test_module_settings_that_the_first_boot_does_not_apply(name, text):
    (warning,) = warnings(read(path(name), cmdline="strake.flavor=metal"))
    assert text in warning

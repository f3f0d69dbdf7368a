import json

import pytest

from services.config import butane
from services.config.desired import Context, Luks, Remote
from services.config.ignition.testkit import desired, errors, read, warnings

TANG = {"url": "http://tang.test/", "thumbprint": "a-B_1"}
ROOT = {"name": "root", "device": "/dev/disk/by-partlabel/root", "clevis": {"tpm2": True}}
FLATCAR = """variant: flatcar
version: 1.0.0
storage:
  luks:
    - {name: rootencrypted, wipe_volume: true, device: /dev/disk/by-partlabel/ROOT}
  filesystems:
    - {device: /dev/mapper/rootencrypted, format: ext4, label: ROOT}
systemd:
  units:
    - name: enroll.service
      enabled: true
      contents: |
        [Service]
        ExecStart=systemd-cryptenroll --tpm2-device=auto /dev/disk/by-partlabel/ROOT
        [Install]
        WantedBy=multi-user.target
"""


def volume(**fields):
    return {"storage": {"luks": [{"name": "data", "device": "/dev/vdb", **fields}]}}


def custom(pin, config):
    return {"custom": {"pin": pin, "config": json.dumps(config)}}


def boot_device(text, header="variant: fcos\nversion: 1.5.0\n"):
    return butane.read(f"{header}boot_device: {text}\n", Context())


@pytest.mark.parametrize(
    "header", ["fcos\nversion: 1.3.0", "flatcar\nversion: 1.0.0", "strake\nversion: 1.0.0"]
)
def test_boot_device_encrypts_state_and_nothing_else(header):
    result = boot_device("{luks: {tpm2: true}, layout: x86_64}", f"variant: {header}\n")
    assert result.findings == ()
    assert result.desired.state_volume.tpm
    assert result.desired.volumes == result.desired.filesystems == ()


def test_converted_boot_device_means_the_same():
    text = "variant: fcos\nversion: 1.5.0\nboot_device: {luks: {tpm2: true, discard: true}}\n"
    converted, _ = butane.translate(text, None)
    assert json.loads(converted)["storage"]["luks"] == [
        {**ROOT, "discard": True, "label": "luks-root", "wipeVolume": True}
    ]
    assert desired(converted) == butane.read(text, Context()).desired


def test_an_entry_for_root_adds_to_boot_device():
    more = "\nstorage: {luks: [{name: root, key_file: {inline: known}}]}"
    state = boot_device("{luks: {tpm2: true}}" + more).desired.state_volume
    assert (state.key, state.tpm) == (b"known", True)


def test_tpm2_false_encrypts_nothing():
    assert boot_device("{luks: {tpm2: false}}").desired.state_volume is None


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{luks: {tmp2: true}}", "would not be encrypted"),
        ("{lusk: {tpm2: true}}", "would not be encrypted"),
        ("{luks: {discard: true}}", "encrypts nothing"),
        ("{luks: {tang: [{url: 'http://t', thumbprint: x}]}}", "cannot use Tang"),
        ("{luks: {tpm2: true, threshold: 2}}", "threshold is 2"),
        ("{layout: ppc64le}", "x86_64 or aarch64"),
    ],
)
def test_boot_device_is_never_dropped_silently(text, message):
    assert any(e.startswith("line 3:") and message in e for e in errors(boot_device(text)))


def test_versions_without_encryption_reject_it():
    assert errors(boot_device("{luks: {tpm2: true}}", "variant: fcos\nversion: 1.1.0\n"))
    assert "would not be encrypted" in errors(read(volume(), "3.1.0"))[0]


def test_flatcars_root_volume_is_state_without_its_helper_unit():
    result = butane.read(FLATCAR, Context())
    state = result.desired
    assert state.state_volume and state.units == state.filesystems == state.files == ()
    assert "enroll.service is left out" in warnings(result)[0]


def test_a_partition_that_the_config_labels_root_is_not_state():
    tree = volume(device=ROOT["device"])
    tree["storage"]["disks"] = [{"device": "/dev/vdb", "partitions": [{"label": "root"}]}]
    assert desired(tree).state_volume is None and len(desired(tree).volumes) == 1


def test_volume_fields():
    tree = volume(keyFile={"source": "data:,k"}, label="l", discard=True, openOptions=["--x"])
    expected = Luks("data", "/dev/vdb", b"k", "l", discard=True, open_options=("--x",))
    assert desired(tree).volumes == (expected,)
    assert "b'k'" not in repr(expected)


def test_advertisement_is_fetched_unless_it_is_given():
    tang = [TANG, {**TANG, "url": "http://two", "advertisement": "{}"}]
    first, second = desired(volume(clevis={"tang": tang})).volumes[0].tang
    assert isinstance(first.advertisement, Remote) and not first.offline
    assert first.advertisement.url == "http://tang.test/adv/a-B_1"
    assert (second.advertisement, second.offline) == (b"{}", True)


def test_custom_pins_are_translated():
    pins = {"tpm2": {"pcr_ids": "0, 7"}, "tang": [{"url": "http://t", "thp": "x"}]}
    (found,) = desired(volume(clevis=custom("sss", {"t": 2, "pins": pins}))).volumes
    assert (found.tpm, found.pcrs, found.threshold, len(found.tang)) == (True, "0+7", 2, 1)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"name": "a b"}, "needs a name"),
        ({"name": ""}, "needs a name"),
        ({"name": "state"}, "reserved"),
        ({"device": ""}, "device is required"),
        ({"device": "vdb"}, "not absolute"),
        ({"device": "/dev/disk/by-partlabel/OEM"}, "system disk"),
        ({"label": "x" * 48}, "47 characters"),
        ({"uuid": "1"}, "doesn't match"),
        ({"keyFile": {"source": "data:,"}}, "empty"),
        ({"options": ["--type", "luks1"]}, "--type cannot be changed"),
        ({"clevis": {"tang": [{"url": "http://t"}]}}, "thumbprint is required"),
        ({"clevis": {"tang": [{**TANG, "url": "t:7500"}]}}, "http or https"),
        ({"clevis": {"tang": [{**TANG, "advertisement": "{"}]}}, "not valid JSON"),
        ({"clevis": {"tang": [TANG], "threshold": 2}}, "threshold is 2"),
        ({"clevis": {"tpm2": True, **custom("tpm2", {})}}, "cannot use custom"),
        ({"clevis": custom("pkcs11", {})}, "not pkcs11"),
        ({"clevis": custom("tpm2", [])}, "not a valid config"),
        ({"clevis": custom("tpm2", {"pcr_digest": "x"})}, "not pcr_digest"),
        ({**ROOT, "clevis": custom("tpm2", {"pcr_ids": "0"})}, "PCR 7 and PCR 11"),
        ({**ROOT, "options": ["--integrity", "hmac-sha256"]}, "not --integrity"),
    ],
)
def test_invalid_volumes(fields, message):
    assert message in " ".join(errors(read(volume(**fields))))

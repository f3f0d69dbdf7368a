from release.branding.brand.firmware import providers
from tools.image.rootfs.modules import requested

CONTENTS = """\
usr/lib/firmware/iwlwifi-9000-46.ucode   non-free-firmware/kernel/firmware-iwlwifi
usr/lib/firmware/brcm/brcmfmac4329 a.txt misc/raspi-firmware,kernel/firmware-brcm80211
usr/lib/firmware/amdgpu/navi.bin         non-free-firmware/kernel/firmware-amd-graphics
""".splitlines()
MODULES = (
    "drivers/net/can/vcan.ko",
    "drivers/net/can/usb/gs_usb.ko",
    "drivers/net/wireless/intel/iwlwifi/iwlwifi.ko",
    "drivers/net/wireless/intel/iwlwifi/mvm/iwlmvm.ko",
    "net/can/can.ko",
    "net/can/can-raw.ko",
)


def test_only_the_packages_with_named_firmware_are_chosen():
    wanted = {"iwlwifi-9000-46.ucode", "brcm/brcmfmac*.txt", "absent.bin"}
    assert providers(wanted, CONTENTS) == {"firmware-iwlwifi", "firmware-brcm80211"}


def test_a_driver_brings_the_parts_that_it_loads_later():
    assert requested(MODULES, "iwlwifi") == set(MODULES[2:4])
    assert requested(MODULES, "can") == set(MODULES[4:])
    assert requested(MODULES, "vcan") == {MODULES[0]}
    assert requested(MODULES, "gs-usb") == {MODULES[1]}
    assert requested(MODULES, "drivers/net/can/") == set(MODULES[:2])
    assert requested(MODULES, "iwl") == set()

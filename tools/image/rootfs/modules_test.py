from __future__ import annotations

from tools.image.rootfs import modules
from tools.image.rootfs.modules import Needs
from tools.image.tree.nodes import add_node, file, symlink

NEEDS = {
    "md/dm-verity.ko": Needs(("dm_mod", "reed_solomon")),
    "md/dm-mod.ko": Needs(),
    "lib/reed_solomon.ko": Needs(("dm_mod",)),
    "sound/snd.ko": Needs(),
}


def test_dependencies_are_kept_even_if_they_are_not_wanted() -> None:
    kept = modules.with_dependencies(["md/dm-verity.ko"], NEEDS, NEEDS.__getitem__)
    assert kept.keys() == NEEDS.keys() - {"sound/snd.ko"}


def test_every_pattern_that_a_new_kernel_outdates_is_named() -> None:
    assert modules.matching(NEEDS, ["md/*"]) == {"md/dm-verity.ko", "md/dm-mod.ko"}
    assert modules.unmatched(["scsi/*", "md/*", "isdn/*"], NEEDS) == [
        "os/metal/modules.toml: scsi/* matches no module",
        "os/metal/modules.toml: isdn/* matches no module",
    ]


def test_a_platform_needs_its_disk_driver_before_the_root_is_mounted():
    text = '[[platform]]\nname = "EC2"\ndisk = ["xen_blkfront"]\nnetwork = ["ena"]\n'
    rules, disk, network = modules.parse_rules(text, "t"), "block/xen-blkfront.ko", "net/ena.ko"
    assert modules.lacking_platform_drivers(rules, [disk], [network]) == []
    no_disk, no_network = modules.lacking_platform_drivers(rules, [], [disk])
    assert "initrd lacks the module xen_blkfront, which EC2 needs" in no_disk
    assert "image lacks the module ena" in no_network


def test_firmware_is_found_through_links_and_patterns() -> None:
    tree, root = {}, modules.FIRMWARE
    for name in ("ice/ice-1.3.pkg", "qed/a.bin", "radio.bin"):
        add_node(tree, file(f"{root}/{name}", b"", "firmware"))
    add_node(tree, symlink(f"{root}/ice/ice.pkg", "ice-1.3.pkg", "firmware"))
    needs = [Needs(firmware=("ice/ice.pkg", "qed/*.bin", "absent.bin"))]
    assert modules.firmware_files(tree, needs) == {
        f"{root}/ice/ice.pkg": f"{root}/ice/ice-1.3.pkg",
        f"{root}/qed/a.bin": f"{root}/qed/a.bin",
    }

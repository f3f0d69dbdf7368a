# The default image for `./strake boot` and `./strake push`, without etcd's compiled modules. It
# does not wait for mypyc, and its etcd runs at half the speed. Releases and benchmarks never use it.

BRAND = "os/brands/strake:brand"
METAL = {"flavor": "metal"}
SLOT_AND_UKI_INPUTS = [
    "os/image:metal-base",
    ":metal-tree-layer",
    "os/image:layout.toml",
    "os/image:metal-kernel",
    BRAND,
    "release:version",
    "os/image:cmdline.toml",
    "os/metal:arguments.toml",
]

tree_step(
    "metal-tree",
    "os/image:metal-base",
    ["root.tar", "tree.json", "elf.json"],
    ["os/metal:changes"],
    METAL,
    BRAND,
    is_interpreted=True,
)

strake_step(
    name="metal",
    program="tools.image.boot_disk_step",
    tools="os/packages:mkimage",
    debs=["os/packages:shim"],
    dependencies=[
        *SLOT_AND_UKI_INPUTS,
        "os/image:bios",
        "os/image:loader.conf",
        "os/image:startup.nsh",
    ],
    params=METAL,
    # Without root.slot, no release and no update can be made from it.
    outputs=["bzImage", "disk.raw.zst", "image.json", "initrd", "slot.json", "uki.json"],
)

strake_step(
    name="metal-development",
    program="tools.image.development_step",
    tools="os/packages:mkimage",
    debs=["os/packages:shim"],
    dependencies=SLOT_AND_UKI_INPUTS,
    params=METAL,
    outputs=list(DEVELOPMENT_OUTPUTS),
)

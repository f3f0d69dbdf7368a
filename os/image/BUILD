# The build steps from Debian packages to a bootable disk. Each step is cached by its inputs, so
# changing a unit file rebuilds from os/rootfs:tree and reuses the base tree and the kernel.

files(name="data", sources=["*.toml", "loader.conf", "startup.nsh"])

# The same files as separate targets, for the steps in `disk_steps`.
file(name="layout.toml", source="layout.toml")
file(name="cmdline.toml", source="cmdline.toml")
file(name="loader.conf", source="loader.conf")
file(name="startup.nsh", source="startup.nsh")
files(name="docker", sources=["docker/**"])
files(name="kubernetes", sources=["kubernetes/**"])
files(name="cockpit", sources=["cockpit/**"])

# The unit that loads container images from the root slot, for brands that carry some.
files(name="carried", sources=["carried/**"])

# The merged packages. This takes about a minute and reruns only when the packages change.
strake_step(
    name="base",
    program="tools.image.base_step",
    tools="os/packages:mkimage",
    debs=["os/packages:image"],
    dependencies=PACKAGE_INPUTS,
    outputs=list(BASE_OUTPUTS),
)

# GRUB, for machines with a BIOS. All brands and flavors share it.
files(name="grub", sources=["grub/*.cfg"])

strake_step(
    name="bios",
    program="tools.image.bios_step",
    tools="os/packages:bios",
    dependencies=[":grub"],
    outputs=["bios.img", "eltorito.img", "hybrid.img"],
)

disk_steps(
    base=":base",
    tree="os/rootfs:tree",
    kernel="os/kernel:kernel",
    brand="os/brands/strake:brand",
    image="strake",
    docker="docker-sysext",
    cockpit="cockpit-sysext",
    kubernetes="kubernetes-sysext",
)

metal_steps("os/brands/strake:brand")

architecture_steps("arm64", "os/brands/strake:brand")

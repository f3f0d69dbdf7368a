"""Install a brand's packages with dpkg, so that they work as they do on Debian.

The base's packages are only unpacked, and their few maintainer scripts are replaced by data. That
does not scale to whatever a vendor may add. So dpkg installs a brand's packages in the *scratch
root*, a temporary copy of the base, without a network and without root. What dpkg changes there
becomes the *layer*, which `tools.image.rootfs.installed` adds to the root tree.

The parts, from top to bottom:

    select_step    the build step that selects the script inputs
    step           the build step that installs, which `./strake brand lock` also runs as a trial
    results        the cache through which a trial and the build share one installation
    layer          turns the scratch root after dpkg into the layer
    scratch        writes the scratch root, and runs dpkg in it
    script_inputs  the files of the brand's overlay that scripts and triggers read
    choice         which packages of the base the scratch root needs, and the order of the others
    rules          the parser of os/packages/install/install.toml
"""

"""Configure the kernel from config fragments, verify the result, and build it reproducibly.

The parts, from top to bottom:

    config_step     the program of the build step `os/kernel:config`
    configure       generates and verifies the .config
    explain         explains why a requested setting did not take effect
    merge           merges fragments and reports conflicts
    verify          compares a .config with the requested settings
    kconfig         reads the Kconfig files of a kernel source tree
    hardening       checks a .config against hardening recommendations
    step            the program of the build step `os/kernel:kernel`
    fragment        parses config fragments, in which every setting has a reason
    config          parses a .config
    expr            parses and evaluates Kconfig expressions
    needs           checks the fragments against the requirements of other programs
    source          unpacks Debian's kernel source and runs make reproducibly
    build_progress  derives progress and timings from make's output
    inputs          records which source files a kernel build used, as evidence for `./strake audit`
    errors          the exception classes

This package has its own Kconfig reader because Kconfiglib is little maintained. The reader only
explains failures; the kernel's own Kconfig tools generate the .config.
"""

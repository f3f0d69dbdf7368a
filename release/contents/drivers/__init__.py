"""A brand's kernel modules, outside of the build steps that `tools.modules` has.

The parts, from top to bottom:

    targets     keeps the brand's directories in line with brand.toml
    lock        resolves the DKMS packages, and what their build needs, into modules/packages.lock
    signatures  reads which modules a cut has to sign
"""

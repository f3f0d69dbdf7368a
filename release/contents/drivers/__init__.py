"""A brand's kernel modules, outside of the build steps that `tools.modules` has.

lock        resolves the DKMS packages, and what their build needs, into modules/packages.lock
targets     keeps the brand's BUILD file and directories in line with brand.toml
signatures  reads which modules a cut has to sign
"""

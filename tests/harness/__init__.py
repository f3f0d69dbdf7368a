"""What tests, scenarios and benchmarks share. Tests of any layer may use it.

The parts, from top to bottom:

    used_machine     the features of a well-used machine, which every update and rollback must
                     preserve
    scenario         the context, assertions and waits of every scenario
    disks            modifies disk images: adds a release, corrupts or wipes partitions
    releases         releases for a machine to update to
    under_test       the files under test, from the work tree or from a published release
    mocks            mocks of clouds, a registry, a Git server and Sigstore
    browser, cosign, postgres, python, registry
                     Chromium, cosign, PostgreSQL, Python and docker-registry, all locked
    host_imports     lets the image's Python import host-only code
    compose          Docker Compose, locked
    conda, programs  other third-party programs, from conda-forge's and Debian's locked packages
    isolated         runs a server in a network namespace that has only a loopback
    servers, ports   run a server in a thread; reserve TCP ports on loopback
    measurements     the results of benchmarks, and their table
"""

"""Mock servers for scenarios and tests.

The parts, from top to bottom:

    clouds         mocks of cloud metadata services and config drives, written from the providers'
                   documentation
    git_server     a Git server for scenarios: Git's smart HTTP protocol, read-only, with an
                   optional password
    registry       mock container registry on the loopback interface that serves a `busybox` image
    signed_images  keys, signatures and App Container Images for tests
    sigstore       a fake Sigstore instance for tests, served on the loopback interface
"""

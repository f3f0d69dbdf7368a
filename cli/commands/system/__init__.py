"""The commands that define, build and run the system.

The parts, from top to bottom:

    console         opens a machine's web console in the browser
    boot            `boot` and `ssh`, which run the image in a virtual machine and log in to it
    push            brings the work tree to a running machine
    cluster         creates a secure cluster
    installer       makes an ISO that installs unattended
    config, image_inventory
                    validate and convert provisioning configs, against an inventory of the image
    container, container_build
                    build container images with BuildKit
    packages        `lock` and `mirror`, for the Debian packages
    bump            updates the Debian packages, builds and checks the result, and commits it
    brand, product  create and maintain a brand: in this clone, or in a repository of its own
    build           builds a Pants target, shows its progress, and lists its artifacts
"""

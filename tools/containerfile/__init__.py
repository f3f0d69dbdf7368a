"""Hermetic builds of Containerfiles, behind the `container_image` target.

`pull` downloads the base images, which are pinned by digest, into the store. `step` then builds the
image without a network. Both run on the host's CPython, like the driver of other build steps.

The parts, from top to bottom:

    step, pull        build a `container_image` target; download its base images
    build             the order of stages, and what each instruction does
    run               RUN
    copy              COPY and ADD. `services.lib.oci.ignore` has the patterns of .containerignore
    settings          the instructions that only change the configuration, such as ENV and CMD
    system            the rules for `FROM strake`
    spec, plan        the target's fields, and the stages of its Containerfile
    stage             one stage: its tree, its configuration and its layers
    workspace         a tree on disk, and the changes that a command made to it
    launcher, owners  the namespaces of a command, and its calls of chown(2)
    references        the names of base images
    syntax, words     the parser, and the substitution of variables
    errors            `ContainerfileError`

BuildKit and buildah are not used. They need a range of subordinate user IDs, which an ordinary user
may not have, and the build must give the same bytes for every user. Here a stage is an in-memory
tree, which records the owners, and only RUN needs files on disk.
"""

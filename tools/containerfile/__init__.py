"""Hermetic builds of Containerfiles, behind the `container_image` target.

`pull` downloads the base images, which are pinned by digest, into the store. `step` then builds the
image without a network. Both run on the host's CPython, like the driver of other build steps.

    syntax, words    the parser, and the substitution of variables
    spec, plan       the target's fields, and the stages of its Containerfile
    references       the names of base images
    build            the order of stages, and what each instruction does
    stage            one stage: its tree, its configuration and its layers
    settings         the instructions that only change the configuration, such as ENV and CMD
    copy, ignore     COPY and ADD, and .containerignore
    run              RUN
    workspace        a tree on disk, and the changes that a command made to it
    launcher, owners the namespaces of a command, and its calls of chown(2)
    system           the rules for `FROM strake`
    errors           ContainerfileError

BuildKit and buildah are not used. They need a range of subordinate user IDs, which an ordinary user
may not have, and the build must give the same bytes for every user. Here a stage is an in-memory
tree, which records the owners, and only RUN needs files on disk.
"""

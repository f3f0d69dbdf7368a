"""The options and arguments that several commands share.

The parts, from top to bottom:

    feeds              the options of commands that read vulnerability feeds
    repository_reader  the options of commands that only read a release repository, and a session to
                       read it with
    release_options    options and helpers that the release commands share to find the repository
                       and the keys
    images             the options that choose the images of a new brand or product
    image_variant      the options that select the image to build or boot
    architectures      the options that name architectures and flavors
    channel_name       the names of channels on the command line
    checkout           the user's git repository, as the release commands use it
    completers         shell completion callbacks for brands, checks and build targets
    key_services       the options `--service` and `--uri`, which name keys in a key service
    quantities         percentages and sizes, which may be written with their unit
    rebuilders         the public keys of trusted rebuilders, whose statements count as
                       reproductions
"""

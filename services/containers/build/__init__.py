"""`gear build`: turn source code into an image.

The code either has a Containerfile, or gets one from `s2i` or `recipes`. podman or BuildKit builds
it, the test runs, and only then does the tag move.

The parts, from top to bottom:

    routes      POST /build-image, GET /builds, and the findings of `gear clean`
    upload      PUT /build-image/archive: build a Containerfile from a directory that the client
                sends
    builder     a build from start to end: fetch, prepare, build, test, tag
    own_store   a separate image store for a push, and while a signature policy is set
    bases       which images a build may use
    buildkit    builds from a Containerfile with BuildKit, on a machine where a daemon runs
    engine      the podman commands of a build
    spec        what to build, and how: geard's BuildImageRequest, without the source
    s2i         the contract of source-to-image
    cache_keys  makes podman's build cache notice the value of a build argument
    recipes     how to install and start an application whose builder image has no s2i scripts
    sandbox     keeps the programs of a push away from the host
    source      puts source code into a work directory, and reads files from it without trusting it
    history     the record and the work directory of each build
    steps       runs the programs of a build, with live output and one deadline for all of them
"""

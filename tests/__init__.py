"""All tests except unit tests, which are beside the code.

`checks.toml` is the table of checks. Each subject has its pytest files, and its scenarios for
`./strake try`. Only `repository`, `plugins`, test files and test kits may import pytest.

The parts, from top to bottom:

    repository     the source tree itself: imports, tiers, docs, the build graph, the remote cache
                   and the scripts in `os/`
    recordings     the transcripts and pictures of the manual
    bench          the benchmarks of `./strake bench`
    updates        updates, rollbacks and rollouts
    containers     containers on a machine
    machine        one machine: booting, provisioning, installing and its health
    release        builds, cuts and the artifacts of a release
    compatibility  released versions, the CoreOS manuals, Raft traces and the TUF specification
    clusters       clusters of machines with etcd and fleet
    storage        disks and file systems
    console        the web console in Chromium
    faults         the fault injection of `./strake torture`
    simulators     deterministic simulations of Raft and of fleet's scheduler
    plugins        pytest plugins and fixtures
    runner         chooses and runs the tests of `./pants test` and `./strake presubmit`
    harness        what scenarios share, mocks and third-party programs. Tests of any layer may use
                   it
"""

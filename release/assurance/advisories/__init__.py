"""Publish what an audit has found, for scanners, people and machines.

The files are supplements of a channel (`release.repository.supplements`), so TUF signs them, and
they change without a new release.

The parts, from top to bottom:

    baseline       what is published that an audit must not fall behind
    publish        audits the releases, and replaces the files that have changed, in one transaction
    openvex, csaf  the documents about one flavor of one release, and CSAF's directory of them
    atom           a channel's feed for people
    statements     chooses what is said about a release
    names          the file names and URLs

`services.lib.trust.vulnerabilities` is the small list that machines and update servers read.
"""

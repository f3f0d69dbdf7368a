"""Find the known vulnerabilities of a release, from its SBOMs and three feeds.

    found = feeds.load(config.feeds, now, log)
    for flavor in contents.of_published(session, channel, version):
        report = assess.assess(flavor, found, config.decisions, now.date())

The parts, from top to bottom:

    assess               combines contents, feeds and decisions into findings, without I/O
    output               presents the findings as text and as JSON
    contents             reads the packages from a release's SBOMs
    feeds                gets the feeds and checks their age
    settings             the brand's `audit.toml`, with the threshold and the vendor's decisions
    pypi                 the feed for Python packages, and what it says about a version
    debian, kernel       the formats of the other feeds, and what they say about a version
    evidence             reads what a kernel's build used, and says which records do not concern it
    cache, reduced_feed  keep each feed, reduced to what audits need
    cvss                 rates a CVSS vector
    feed_files, fields, json_stream
                         read untrusted files within limits
    model                the packages of a release, and the findings
"""

"""Find the known vulnerabilities of a release, from its SBOMs and two feeds.

    found = feeds.load(config.feeds, now, log)
    for flavor in contents.of_published(session, channel, version):
        report = assess.assess(flavor, found, config.decisions, now.date())

- `model`: the packages of a release, and the findings.
- `contents`: reads the packages from a release's SBOMs. `evidence` reads what its kernel's build
  used, and says which records do not concern it.
- `settings`: the brand's `audit.toml`, with the threshold and the vendor's decisions.
- `feeds`: gets the feeds and checks their age. `cache` keeps each as a `digest`.
- `debian`, `kernel`: the formats of the two feeds, and what they say about a version. `cvss` rates.
- `containers`, `json_stream`, `fields`: read untrusted files within limits.
- `assess`: combines all of this into findings, without I/O. `output` presents them.
"""

"""The commands that cut, publish and inspect releases.

The parts, from top to bottom:

    cut, hotfix        publish a release of the current commit; branch off a published one
    promote, refresh   `promote`, `rollout` and `withdraw`; renew the metadata
    channels           shows the channels
    rules              shows or changes the published rules
    qualify, gate      run a channel's checks; the gate of a channel, as `cut` and `promote` use it
    keys, add_channel  the key ceremony; `keys add-channel`
    advise, audit      publish advisories; list the known vulnerabilities
    reproduce, reproduce_release
                       rebuild a target, or a published release, and compare the result
    export, export_image, export_oci, export_ostree
                       copy releases to container images, a registry, a directory or OSTree
    repository, serve  configure, check or move a repository; serve it for testing
    repository_copies  `repository copy`, `restore` and `resign`
    effects            shows what a change does to machines
    verify, monitor    verify a published repository; tell whether it is about to expire
    log, diff          the history of the channels; the changes between two releases
    sources, package   the source code of a release; Python packages of the services
    ci                 generates release pipelines for GitHub and GitLab
"""

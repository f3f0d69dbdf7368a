"""Git repositories on the host, and `git push` as a way to deploy.

A push builds the commit and replaces the container. If that fails, Git refuses the push, so the
branch stays at the commit that runs.

The parts, from top to bottom:

    push        `gear receive-push`: the pre-receive hook (githooks(5)) that builds and deploys a
                commit
    limits      the limit on what pushes can store in a repository, and unpack from it
    routes      the routes of repositories, and the findings of `gear clean`
    repository  stores the bare repositories
"""

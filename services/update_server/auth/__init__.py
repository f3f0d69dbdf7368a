"""Who is calling the update server, and what the caller may do.

The parts, from top to bottom:

    closed    which files, and whether the locks, need a machine credential
    machines  checks the credentials that machines present
    tokens    stores API tokens, browser sessions and machine credentials as digests
    oidc      logs users in through an OpenID Connect provider
    roles     the pure core: roles, their scopes, and the `Caller` that holds them
"""

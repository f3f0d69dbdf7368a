"""Verified images: `gear trust`, and the checks that other commands make before they use an image.

podman verifies signatures itself, whenever it pulls. This package writes its configuration.

The parts, from top to bottom:

    routes              the API
    store               writes the configuration files in an order that is safe at every step
    admission           covers what podman does not check: images that are already in storage
    policy, registries  edit containers-policy.json(5) and containers-registries.d(5)
    keys                reads sigstore and OpenPGP public keys
    download            reads a key, a signature or an image archive from a file or a URL
    names               image names and prefixes, in the fully qualified form that a policy's scopes
                        have
"""

"""A fake Sigstore instance for tests, served on the loopback interface.

    with serve(Instance()) as instance:
        token = instance.identities.token("https://example.com/release.yml")
        config = instance.trust_config()

The services accept and reject the same requests as the public instance, so sigstore-python works
with them unmodified. Their keys exist only as long as the `FakeSigstore`.

The parts, from top to bottom:

    instance    the HTTP server and the trust config
    timestamps  the timestamp authority
    authority   the OIDC provider and the CA (Fulcio)
    logs        the certificate transparency log and the signature log (Rekor)
"""

from tests.harness.mocks.sigstore.instance import FakeSigstore, serve

__all__ = ["FakeSigstore", "serve"]

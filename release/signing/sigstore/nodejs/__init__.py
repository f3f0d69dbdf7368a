"""Interoperability tests: sigstore-js, npm's Sigstore client, verifies our key-signed bundles."""

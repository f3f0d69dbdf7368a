"""X.509 certificates and trusted CAs."""

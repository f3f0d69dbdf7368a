"""One machine: booting, provisioning, installing and its health."""

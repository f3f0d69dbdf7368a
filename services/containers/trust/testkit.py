"""Keys and OpenPGP signatures for tests."""

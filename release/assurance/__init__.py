"""The evidence that a release can be trusted."""

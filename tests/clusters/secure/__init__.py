"""Clusters with TLS and authentication."""

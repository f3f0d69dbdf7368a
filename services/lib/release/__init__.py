"""The names and versions of releases and of their parts."""

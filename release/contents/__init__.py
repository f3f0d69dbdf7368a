"""The files of a release, and the code that makes those that are not images."""

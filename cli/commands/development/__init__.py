"""The commands for work on the source tree."""

"""The state and settings of a machine that several services read."""

"""The commands that define, build and run the system."""

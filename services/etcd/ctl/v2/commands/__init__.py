"""The handlers of the v2 commands.

A handler takes an `Invocation`, prints its results, and raises a StrakeError if it fails.
"""

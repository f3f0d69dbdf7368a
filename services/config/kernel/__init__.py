"""Kernel arguments that a config adds to the signed command line.

The parts, from top to bottom:

    loader     stores the arguments on the EFI system partition (ESP)
    arguments  the rules for added kernel arguments
"""

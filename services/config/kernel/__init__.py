"""Kernel arguments that a config adds to the signed command line.

`arguments` has the rules. `loader` stores the arguments on the EFI system partition (ESP).
"""

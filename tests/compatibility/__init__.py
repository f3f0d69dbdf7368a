"""Compatibility with what came before.

`manuals` runs the commands from the manuals of CoreOS and its successors. `released` opens the data
that released versions stored, with the checks of `tests.compatibility.released`.
"""

# What the metal image of a brand with kernel modules gets to load them. See tools/modules.
files(name="overlay", sources=["overlay/**"])

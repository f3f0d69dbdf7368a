# What `./strake config check` knows about the image. `./strake config inventory` generates it.
files(name="inventory", sources=["inventory.json", "metal.json"])

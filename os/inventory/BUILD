# What `./strake config check` knows about the image. `./strake config inventory` generates it.
file(name="inventory", source="inventory.json")

files(name="policy", sources=["policy/*.cil"])

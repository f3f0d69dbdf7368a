files(name="docs", sources=["**/*.md", "images/*"])

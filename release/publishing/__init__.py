"""Present a repository's releases: as pages, as comparisons and in other formats."""

"""What `./strake` keeps in the user's cache in order to run from the source tree."""

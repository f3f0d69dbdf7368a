"""Mock servers for scenarios and tests: `registry` with `signed_images`, and `git_server`."""

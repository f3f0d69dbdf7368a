"""Private keys, and the signatures on artifacts and statements."""

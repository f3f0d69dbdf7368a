"""Progress displays for long work."""

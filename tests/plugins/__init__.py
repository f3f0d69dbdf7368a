"""pytest plugins and fixtures. Only test files may import them."""

"""The commands that cut, publish and inspect releases."""

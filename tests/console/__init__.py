"""Browser tests of the web console's own pages."""

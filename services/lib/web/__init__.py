"""The look that all web pages share."""

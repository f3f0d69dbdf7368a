"""The git repository from which releases are cut."""

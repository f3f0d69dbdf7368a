"""What a vendor sets up once: a brand, a product and its pipelines.

The parts, from top to bottom:

    product    keeps a vendor's brand in a git repository of its own
    brand      creates and checks a vendor's rebranded variant of the OS
    pipelines  release pipelines for GitHub Actions and GitLab CI/CD
"""

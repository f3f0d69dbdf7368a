"""Release pipelines for GitHub Actions and GitLab CI/CD.

Each job that signs or publishes has an identity, such as `acme-cut-alpha`. That is the name of its
deployment environment, and of its role in Vault or AWS. An identity can use only its own keys.

The parts, from top to bottom:

    keyless         compares the jobs' identities with those that the keyring trusts
    github, gitlab  write a plan in the platform's format
    generated       saves the pipelines' files, and never overwrites an edited one
    access          the commands that create the roles in Vault and AWS
    plan            the pipelines, with their jobs and commands, for either platform
    scripts         the shell code that jobs share
    inputs          what a user can enter when starting a pipeline
    runners         the limits of the platforms' hosted runners
    identities      which keys an identity needs, and how a job gets to them
    login           runs inside a job, and gives its identity token to the clients of the clouds
    errors          PipelineError
"""

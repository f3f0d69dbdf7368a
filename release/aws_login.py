"""Explain the one kind of AWS login that the locked botocore cannot use."""

UNSUPPORTED = "a session of `aws login` cannot be read directly"
HINT = (
    "use a second profile with `credential_process = aws configure export-credentials --profile "
    "NAME --format process`, where NAME is the profile that has logged in"
)

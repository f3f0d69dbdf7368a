"""Object storage for release repositories: Amazon S3, Google Cloud Storage and Azure Blob Storage.

This package knows objects, not releases. `release.repository` builds transactions on it.

The parts, from top to bottom:

    fetch      lets the TUF client read a bucket with the publisher's credentials
    contents   streams, hashes and downloads a file, wherever it is
    path       `BucketPath`, with which code that reads a directory also reads a bucket
    client     the requests, through obstore, with conditional writes that survive a lost reply
    headers    the content type and the cache policy of each file
    providers  the URLs, endpoints and credentials of the three services
    google     exchanges a CI job's identity for a Google access token
    errors     the exceptions of this package
"""

from release.repository.bucket.contents import local_file
from release.repository.bucket.errors import BucketError
from release.repository.bucket.fetch import source_at
from release.repository.bucket.path import BucketPath, path_at
from release.repository.bucket.providers import is_bucket

__all__ = ["BucketError", "BucketPath", "is_bucket", "local_file", "path_at", "source_at"]

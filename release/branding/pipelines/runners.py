"""The hosted runners of GitHub and GitLab.com, and whether a brand's jobs fit them."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from release.branding.pipelines.errors import PipelineError

_GITHUB_STANDARD = re.compile(r"ubuntu-(latest|\d+\.\d+)")
_GITLAB_DISK_GB = {"small": 30, "medium": 50, "large": 100, "xlarge": 200, "2xlarge": 200}
_DISK_GB = 20
_DISK_GB_PER_FURTHER_VARIANT = 5
_FIRST_BUILD_MINUTES = 35
_MINUTES_PER_VARIANT = 5


@dataclass(frozen=True, slots=True)
class HostedRunner:
    """The limits of a hosted runner: the minutes that a job may take, and its disk.

    `disk_gb` is None if the label does not tell, as for GitHub's larger runners, whose size the
    customer chooses.
    """

    label: str
    minutes: int
    disk_gb: int | None

    def shortfalls(self, variants: int, checks: Mapping[str, int]) -> Iterator[str]:
        """Yield a warning for each limit that a brand's jobs are estimated to exceed.

        `variants` is the number of systems that the brand builds: one for each flavor on x86-64,
        and one for each further architecture. `checks` has the CPU minutes of each channel's
        checks. The longest job is the cut of a hotfix, which both builds and runs those checks.
        """
        disk = _DISK_GB + (variants - 1) * _DISK_GB_PER_FURTHER_VARIANT
        if self.disk_gb is not None and disk > self.disk_gb:
            yield (
                f"{self.label} promises {self.disk_gb} GB of disk, and a build of this brand needs "
                f"about {disk} GB; choose a larger runner, or your own"
            )
        for channel, minutes in checks.items():
            total = _FIRST_BUILD_MINUTES + variants * _MINUTES_PER_VARIANT + minutes
            if total > self.minutes:
                yield (
                    f"{self.label} ends a job after {self.minutes} minutes, and a hotfix for "
                    f"{channel} needs about {total} with its checks; use your own runner, or "
                    "require fewer checks"
                )


def hosted(label: str) -> HostedRunner | None:
    """Return the hosted runner that a label selects, or None for the user's own runner.

    GitHub's labels look like `ubuntu-24.04`, and GitLab's like `saas-linux-medium-amd64`. Raises
    PipelineError for a hosted runner that cannot build.
    """
    if not label.startswith(("ubuntu-", "saas-")):
        return None
    if re.search(r"-(arm|arm64|slim|macos|windows)\b", label):
        raise PipelineError(
            f"the runner {label} cannot build", "choose a virtual machine with Linux on x86-64"
        )
    if label.startswith("ubuntu-"):
        disk_gb = 14 if _GITHUB_STANDARD.fullmatch(label) else None
        return HostedRunner(label, minutes=360, disk_gb=disk_gb)
    size = label.removeprefix("saas-linux-").partition("-")[0]
    return HostedRunner(label, minutes=180, disk_gb=_GITLAB_DISK_GB.get(size))

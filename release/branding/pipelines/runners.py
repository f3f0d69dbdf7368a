"""The hosted runners of GitHub and GitLab.com, and whether a brand's jobs fit them."""

from __future__ import annotations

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
    """What a platform promises. `disk_gb` is None for a larger runner, whose owner chooses it."""

    label: str
    minutes: int
    disk_gb: int | None

    def shortfalls(self, variants: int, checks: Mapping[str, int]) -> Iterator[str]:
        """Estimate what does not fit. `checks` has the CPU minutes of each channel's checks."""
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
    """Return the hosted runner that a label selects, if any. Raises PipelineError."""
    if not label.startswith(("ubuntu-", "saas-")):
        return None
    if re.search(r"-(arm|arm64|slim|macos|windows)\b", label):
        raise PipelineError(
            f"the runner {label} cannot build", "choose a virtual machine with Linux on x86-64"
        )
    if label.startswith("ubuntu-"):
        return HostedRunner(label, 360, 14 if _GITHUB_STANDARD.fullmatch(label) else None)
    size = label.removeprefix("saas-linux-").partition("-")[0]
    return HostedRunner(label, 180, _GITLAB_DISK_GB.get(size))

"""What a user can enter when starting a pipeline. Most inputs are options of the command.

GitLab has one form for all pipelines, with at most 20 inputs. Pipelines therefore share inputs, and
the description of an input such as `version` must fit every pipeline that uses it.
"""

from dataclasses import dataclass, replace


@dataclass(frozen=True, slots=True)
class Input:
    """A value that a user gives when starting a pipeline. By default it is empty or false."""

    name: str
    description: str
    is_flag: bool = False
    is_required: bool = False

    @property
    def variable(self) -> str:
        """The environment variable that holds the value."""
        return f"INPUT_{self.name.upper()}"

    def required(self) -> Input:
        """Return the same input for a pipeline that cannot do without it."""
        return replace(self, is_required=True)


VERSION = Input("version", "The release. For qualify and hotfix, the default is the newest one.")
ONLY = Input("only", "Only these packages (bump) or checks (qualify), separated by commas.")
ROLLOUT = Input("rollout", "The percentage of machines that are offered the release.")
BARRIER = Input("barrier", "Older machines install this version before the release.")
WAIVE = Input("waive", "The requirements or losses to waive, separated by commas.")
WHY = Input("why", "The reason, which is published.")
SOURCE = Input("source", "The channel to promote from. The default is the previous one.")
COMMITS = Input("commits", "The default branch's commits for a hotfix, oldest first, with commas.")
REMOVE_BARRIER = Input("remove_barrier", "Let machines skip this barrier.")
ALLOW_STRANDING = Input(
    "allow_stranding", "Withdraw even if machines can then not update.", is_flag=True
)
MOVE_LINE = Input("move_line", "Move a long-term line to another BUILD of stable.", is_flag=True)
NEW_REPOSITORY = Input(
    "new_repository", "Create the repository despite earlier cuts.", is_flag=True
)
RETRY = Input("retry", "Also run the checks that have failed.", is_flag=True)
LOOSEN = Input("loosen", "Publish the keyring's rules even if they are looser.", is_flag=True)
FORCE = Input("force", "Publish advisories even if the feeds seem incomplete.", is_flag=True)

"""The pipelines of a brand, in terms that both platforms have. This module does no I/O.

The platforms are GitHub Actions and GitLab CI/CD. A pipeline such as `cut` has one job for each
channel, because each channel has its own key. A job's `Identity` lists its signing keys.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from release.branding.pipelines import inputs, runners, scripts
from release.branding.pipelines.errors import PipelineError
from release.branding.pipelines.identities import SECURE_BOOT, BrandKeys, Identity
from release.branding.pipelines.inputs import Input
from release.signing.keys.keyring import ARTIFACTS, QUALIFIERS
from release.signing.keys.service.uri import AWS, VAULT
from services.lib.trust.layout import CHANNELS, previous_channel, recommended_first

_ONLINE = ("snapshot", "timestamp")
"""The TUF roles that must be signed again with every change of the repository."""
_CLOUDS = {"s3": "aws", "gs": "google", "az": "azure"}
_VARIABLES = {
    "vault": ("VAULT_ADDR",),
    "aws": ("AWS_ACCOUNT_ID", "AWS_REGION"),
    "google": ("GOOGLE_WORKLOAD_IDENTITY_PROVIDER",),
    "azure": ("AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_STORAGE_ACCOUNT_NAME"),
}
_S3_VARIABLES = ("AWS_ENDPOINT_URL_S3", "AWS_REGION")
_S3_SECRETS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_NETWORK_SETTINGS = ("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY", "SSL_CERT_FILE")
_MIRROR_SETTINGS = (
    "STRAKE_MIRROR",
    "STRAKE_DEBIAN_MIRROR",
    "STRAKE_DEBIAN_SNAPSHOT",
    "PIP_INDEX_URL",
)
_BUILD_SETTINGS = (
    "STRAKE_REMOTE",
    "STRAKE_REMOTE_CA",
    "STRAKE_REMOTE_TOKEN",
    "STRAKE_REMOTE_PLATFORM",
    "STRAKE_REMOTE_STEP_TIMEOUT",
    "NPM_CONFIG_REGISTRY",
)
_FEED_SETTINGS = (
    "STRAKE_DEBIAN_FEED",
    "STRAKE_KERNEL_FEED",
    "STRAKE_KERNEL_REJECTED",
    "STRAKE_PYTHON_FEED",
)
_LOGIN_SETTINGS = {
    "vault": ("VAULT_NAMESPACE", "VAULT_AUTH_PATH", "VAULT_CACERT"),
    "sigstore": ("STRAKE_SIGSTORE_CONFIG",),
}
_CHECKS_MINUTES = 24 * 60
"""The time for a channel's checks. GitHub's token for a job lasts no longer."""
_RUNNER = re.compile(r"\w[\w.-]{0,63}", re.ASCII)
_EXPRESSION = re.compile(r"\$\{\{|\$\[\[")
"""The start of an expression that GitHub or GitLab would evaluate in a pipeline's file."""


@dataclass(frozen=True, slots=True)
class Settings:
    """What the user chose.

    `s3_secrets` is for an S3 server that accepts no ID tokens. Jobs then use access keys.

    Raises:
        PipelineError: a value is invalid.
    """

    brand: str
    repository: str
    runner: str
    test_runner: str
    s3_secrets: bool = False

    def __post_init__(self) -> None:
        if not (self.cloud or self.repository.startswith("/")):
            raise PipelineError(
                "the repository must be a bucket, or an absolute path on the runner",
                "write it like s3://acme-os/releases, gs://…, az://… or /srv/releases",
            )
        if not self.repository.isprintable() or _EXPRESSION.search(self.repository):
            raise PipelineError(f"a pipeline cannot name the repository {self.repository!r}")
        for label in (self.runner, self.test_runner):
            if not _RUNNER.fullmatch(label):
                hint = "use letters, digits and any of . _ -"
                raise PipelineError(f"{label!r} is not a runner's label", hint)
        if self.s3_secrets and self.cloud != "aws":
            raise PipelineError("--s3-secrets needs a repository that begins with s3://")

    @property
    def cloud(self) -> str:
        """The cloud of the repository's bucket, or empty for a directory."""
        scheme, is_url, _ = self.repository.partition("://")
        return _CLOUDS.get(scheme, "") if is_url else ""


@dataclass(frozen=True, slots=True)
class Job:
    """A job, and what it needs from the platform.

    Attributes:
        channel: the value of the input `channel` that selects it, or empty if it always runs.
        is_scheduled: whether it runs when its pipeline's schedule fires. It is False only if
            `channel` is set, and is not alpha, beta or stable. So the nightly `qualify` runs
            qualify-beta, while qualify-lts2027 runs only when a user chooses that channel.
        pushes: whether it pushes to git.
        logins: where it logs in with its ID token: vault, aws, google, azure or sigstore.
        variables: the settings, none of them secret, that the user defines on the platform.
        optional: the variables or secrets that it uses if the user defines them.
        builds: whether it builds or tests, and so has a cache and a report.
    """

    name: str
    script: str
    runner: str
    minutes: int
    identity: Identity | None = None
    channel: str = ""
    is_scheduled: bool = True
    pushes: bool = False
    logins: tuple[str, ...] = ()
    variables: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()
    optional: tuple[str, ...] = ()
    builds: bool = False

    @property
    def is_hosted(self) -> bool:
        """Whether it runs on one of the platform's own runners, which keep nothing."""
        return runners.hosted(self.runner) is not None

    @property
    def clouds(self) -> tuple[str, ...]:
        """The logins that `release.branding.pipelines.login` prepares."""
        return tuple(login for login in self.logins if login in _CLOUDS.values())


@dataclass(frozen=True, slots=True)
class Pipeline:
    """Jobs that are started together: by a user, on a schedule, or for `test` by a change."""

    name: str
    jobs: tuple[Job, ...]
    inputs: tuple[Input, ...] = ()
    cron: str = ""

    @property
    def channels(self) -> list[str]:
        """The channels among which the user chooses."""
        return [job.channel for job in self.jobs if job.channel]


TEST = "test"
HOTFIX = "hotfix"
ALL_CHANNELS = "all"
_ROLLOUT_OPTIONS = (inputs.BARRIER, inputs.WAIVE, inputs.WHY)
_ADMISSION = (inputs.ROLLOUT, *_ROLLOUT_OPTIONS)
_CUT = (*_ADMISSION, inputs.VERSION, inputs.NEW_REPOSITORY)
_PROMOTE = (*_ADMISSION, inputs.MOVE_LINE)
_QUALIFY = (inputs.ONLY, inputs.RETRY)
_WITHDRAW = (inputs.WHY.required(), inputs.ALLOW_STRANDING)
_RULES = (inputs.REMOVE_BARRIER, inputs.LOOSEN, inputs.WHY)
_ADVISE = (inputs.WHY, inputs.FORCE)


def make_plan(settings: Settings, keys: BrandKeys) -> tuple[Pipeline, ...]:
    """Return the pipelines of a brand. Raises PipelineError."""
    if runners.hosted(settings.runner) and not settings.cloud:
        raise PipelineError(
            f"{settings.runner} is deleted after each job, and {settings.repository} with it",
            "pass a bucket as --repository, or the label of your own runner as --runner",
        )
    maker = _Jobs(settings, keys)
    # Nothing is promoted to the first channel, alpha. A *gated* channel requires checks.
    channels = keys.keyring.channels
    gated = [channel for channel in channels if keys.keyring.gates(channel)]
    # The channel of a pipeline's first job is the default in GitHub's form.
    stable_first = recommended_first(channels)
    version = inputs.VERSION.required()
    pipelines = (
        Pipeline(TEST, (maker.test(),)),
        Pipeline("bump", (maker.bump(),), (inputs.ONLY,), "17 5 * * *"),
        Pipeline("cut", tuple(map(maker.cut, channels)), _CUT),
        Pipeline(
            "qualify", tuple(map(maker.qualify, gated)), (inputs.VERSION, *_QUALIFY), "17 1 * * *"
        ),
        Pipeline(
            "promote", tuple(map(maker.promote, channels[1:])), (version, inputs.SOURCE, *_PROMOTE)
        ),
        Pipeline("pause", tuple(map(maker.pause, stable_first)), (version,)),
        Pipeline(
            "rollout",
            tuple(map(maker.rollout, stable_first)),
            (version, inputs.ROLLOUT.required(), *_ROLLOUT_OPTIONS),
        ),
        Pipeline(
            "withdraw",
            tuple(map(maker.withdraw, (ALL_CHANNELS, *stable_first))),
            (version, *_WITHDRAW),
        ),
        Pipeline("rules", tuple(map(maker.rules, stable_first)), _RULES),
        Pipeline(HOTFIX, tuple(map(maker.hotfix, stable_first)), (inputs.VERSION, inputs.COMMITS)),
        Pipeline("refresh", (maker.refresh(),), cron="47 */6 * * *"),
        Pipeline("renew", tuple(map(maker.refresh, channels)), cron="17 3 * * *"),
        Pipeline("advise", tuple(map(maker.advise, channels)), _ADVISE, "17 4 * * *"),
    )
    return tuple(pipeline for pipeline in pipelines if pipeline.jobs)


def jobs_of(pipelines: Sequence[Pipeline]) -> list[Job]:
    """Return the jobs of all pipelines."""
    return [job for pipeline in pipelines for job in pipeline.jobs]


@dataclass(frozen=True, slots=True)
class _Jobs:
    """Makes the jobs. Each public method returns the job of the pipeline with its name.

    In the shell lines, `"$@"` is the options that `scripts.options` has made of the user's inputs.
    """

    settings: Settings
    keys: BrandKeys

    def test(self) -> Job:
        runner = self.settings.test_runner
        lines = (
            *_preparation(None, builds=True),
            "./strake brand check",
            "./strake qualify --only boot\n",
        )
        optional = (*_NETWORK_SETTINGS, *_MIRROR_SETTINGS, *_BUILD_SETTINGS)
        return Job(
            TEST, "\n".join(lines), runner, _limited(360, runner), optional=optional, builds=True
        )

    def bump(self) -> Job:
        identity = self.keys.identity("bump", (), writes=False)
        lines = (
            scripts.TRY_PUSH,
            *scripts.options([inputs.ONLY]),
            './strake bump "$@"',
            scripts.PUSH,
        )
        return self._job("bump", identity, lines, pushes=True, builds=True, on_hotfixes=True)

    def hotfix(self, channel: str) -> Job:
        """Return the job that creates a hotfix branch.

        It shares the identity of `bump`, because both only read the release repository and push to
        git.
        """
        identity = self.keys.identity("bump", (), writes=False)
        start = f'./strake hotfix --channel {channel} -- "${{INPUT_VERSION:-{channel}}}"'
        lines = (start, scripts.FINISH_HOTFIX)
        return self._job(f"hotfix-{channel}", identity, lines, channel, pushes=True, minutes=60)

    def cut(self, channel: str) -> Job:
        roles = [channel, ARTIFACTS, *_ONLINE, SECURE_BOOT]
        if self.keys.keyring.gates(channel):
            roles.append(QUALIFIERS)
        name = f"cut-{channel}"
        lines = (*scripts.options(_CUT), f'./strake cut {channel} --push "$@"')
        return self._job(
            name,
            self.keys.identity(name, roles),
            lines,
            channel,
            pushes=True,
            builds=True,
            on_hotfixes=True,
            minutes=_CHECKS_MINUTES,
        )

    def qualify(self, channel: str) -> Job:
        lines = (
            *scripts.options(_QUALIFY),
            'if [ -n "$INPUT_VERSION" ]; then set -- "$@" -- "$INPUT_VERSION"; '
            'else set -- "$@" --newest; fi',
            f'./strake qualify --channel {channel} "$@"',
        )
        identity = self.keys.identity("qualify", [QUALIFIERS])
        return self._job(
            f"qualify-{channel}", identity, lines, channel, builds=True, minutes=_CHECKS_MINUTES
        )

    def promote(self, channel: str) -> Job:
        source = f'"${{INPUT_SOURCE:-{previous_channel(channel)}}}"'
        command = f'./strake promote "$@" -- "$INPUT_VERSION" {source} {channel}'
        return self._approved("promote", channel, _PROMOTE, command)

    def rollout(self, channel: str) -> Job:
        command = f'./strake rollout "$@" -- "$INPUT_VERSION" {channel} "$INPUT_ROLLOUT"'
        return self._approved("rollout", channel, _ROLLOUT_OPTIONS, command)

    def pause(self, channel: str) -> Job:
        """Return the job that sets a rollout to 0 %.

        A pause is urgent, and must not wait for a reviewer's approval. So it uses the identity of
        the scheduled job `renew`, whose environment has no reviewers.
        """
        identity = self.keys.identity(f"renew-{channel}", (channel, *_ONLINE))
        command = f'./strake rollout -- "$INPUT_VERSION" {channel} 0'
        return self._job(f"pause-{channel}", identity, [command], channel, minutes=30)

    def withdraw(self, channel: str) -> Job:
        """Return the job for one channel. The job for `ALL_CHANNELS` has every channel's key."""
        if channel != ALL_CHANNELS:
            command = f'./strake withdraw --channel {channel} "$@" -- "$INPUT_VERSION"'
            return self._approved("withdraw", channel, _WITHDRAW, command)
        identity = self.keys.identity("withdraw", (*self.keys.keyring.channels, *_ONLINE))
        lines = (*scripts.options(_WITHDRAW), './strake withdraw "$@" -- "$INPUT_VERSION"')
        return self._job("withdraw", identity, lines, channel)

    def rules(self, channel: str) -> Job:
        """Return the job that changes a channel's rules.

        The shell's `${@:-DEFAULT}` gives `--publish` if the user's inputs make no options.
        """
        return self._approved(
            "rules", channel, _RULES, f'./strake rules {channel} "${{@:---publish}}"'
        )

    def refresh(self, channel: str = "") -> Job:
        """Return the job of `refresh`, or with a channel, that channel's job of `renew`.

        Both sign a new timestamp. `renew` also has the channel's key, and signs the channel's
        metadata again before that expires.
        """
        name = f"renew-{channel}" if channel else "refresh"
        identity = self.keys.identity(name, (channel, *_ONLINE) if channel else _ONLINE)
        command = f"./strake refresh --channel {channel}" if channel else "./strake refresh"
        return self._job(name, identity, [command], minutes=30)

    def advise(self, channel: str) -> Job:
        """Return the job that publishes advisories. It has the keys and identity of `renew`."""
        identity = self.keys.identity(f"renew-{channel}", (channel, *_ONLINE))
        lines = (
            *scripts.options(_ADVISE),
            f'./strake publish-advisories --skip-empty {channel} "$@"',
        )
        return self._job(f"advise-{channel}", identity, lines, minutes=120)

    def _approved(self, action: str, channel: str, options: Sequence[Input], command: str) -> Job:
        """Return a job in the environment of a channel's promotions, which may have reviewers."""
        identity = self.keys.identity(f"promote-{channel}", (channel, *_ONLINE))
        return self._job(
            f"{action}-{channel}", identity, (*scripts.options(options), command), channel
        )

    def _job(
        self,
        name: str,
        identity: Identity,
        lines: Sequence[str],
        channel: str = "",
        *,
        pushes: bool = False,
        builds: bool = False,
        on_hotfixes: bool = False,
        minutes: int = 360,
    ) -> Job:
        """Return a job that runs the shell `lines` as `identity`. Raises PipelineError.

        Args:
            channel: the value of the input `channel` that selects the job, or "" if it always runs.
            pushes: whether it pushes to git.
            on_hotfixes: whether it may run on a hotfix branch, and not only on the default branch.
        """
        settings = self.settings
        if settings.s3_secrets and identity.keys_in(AWS):
            raise PipelineError(
                "with --s3-secrets, AWS KMS would be sent the access keys of the bucket",
                "keep the bucket in AWS too, or the keys in another service",
            )
        logins = _logins(settings, identity)
        variables = [variable for login in logins for variable in _VARIABLES.get(login, ())]
        optional = [*_NETWORK_SETTINGS, *_MIRROR_SETTINGS, *_FEED_SETTINGS]
        optional += (setting for login in logins for setting in _LOGIN_SETTINGS.get(login, ()))
        if builds:
            optional += _BUILD_SETTINGS
        guard = scripts.ON_RELEASE_BRANCH if on_hotfixes else scripts.ON_DEFAULT_BRANCH
        preparation = _preparation(identity, builds=builds)
        return Job(
            name=name,
            script="\n".join([guard, scripts.CHECK_OUT_NEWEST, *preparation, *lines, ""]),
            runner=settings.runner,
            minutes=_limited(minutes, settings.runner),
            optional=tuple(optional),
            builds=builds,
            identity=identity,
            channel=channel,
            is_scheduled=not channel or channel in CHANNELS,
            pushes=pushes,
            logins=logins,
            variables=(*variables, *(_S3_VARIABLES if settings.s3_secrets else ())),
            secrets=(*identity.secrets, *(_S3_SECRETS if settings.s3_secrets else ())),
        )


def _logins(settings: Settings, identity: Identity) -> tuple[str, ...]:
    """Return the services that hold a job's keys, and the cloud of the bucket.

    With `s3_secrets`, the job has access keys for the bucket instead.
    """
    used = {
        "vault": identity.keys_in(VAULT),
        "aws": identity.keys_in(AWS),
        "sigstore": identity.is_keyless,
    }
    cloud = "" if settings.s3_secrets else settings.cloud
    key_logins = [login for login, is_used in used.items() if is_used]
    return tuple(dict.fromkeys(filter(None, (*key_logins, cloud))))


def _preparation(identity: Identity | None, *, builds: bool) -> Iterator[str]:
    if builds:
        yield scripts.START_REPORT
    yield from scripts.secret_files(identity, builds=builds)


def _limited(minutes: int, runner: str) -> int:
    limits = runners.hosted(runner)
    return min(minutes, limits.minutes) if limits else minutes

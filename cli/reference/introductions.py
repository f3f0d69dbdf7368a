"""The introductions of the pages of commands, which explain the terms of their help texts."""

_BRAND = """\
- A *brand* is a directory with the name, keys and additions that make the system a distribution of
  your own. The default brand is `strake`."""
_FLAVOR = """\
- A *flavor* is a kind of image: `metal` with Debian's kernel, or `lean` with Strake's own."""
_CHANNEL = """\
- A *channel* is a stream of releases that machines follow, such as alpha, beta or stable.
- To *cut* a release is to build, check, sign and publish it. To *promote* it is to publish it
  unchanged in the next channel."""
_REPOSITORY = """\
- A *repository* is a directory or a bucket of releases. Machines verify it by its signed metadata,
  which follows The Update Framework (TUF). The *TUF root* lists the keys that they trust."""
_QUALIFICATION = """\
- *Qualification* is the set of tests, or *checks*, that a release must pass to enter a channel."""
_REBUILDER = """\
- A *rebuilder* is someone who builds a release again, and signs a statement of its digests."""
_BARRIER = """\
- A *barrier* is a release that older machines must install before any later one."""
_WAIVER = """\
- A *waiver* is a published decision to let a release into a channel although it does not meet a
  requirement, or although it causes a *loss*: it lacks something that the channel's machines have,
  such as a fix, a newer package or a flavor."""
_SERVED_COPY = """\
- A *served copy* is a copy of the repository that machines read, for example on a web server."""
_PRODUCT = """\
- A *product* is a brand in a git repository of its own. Its *base* is the version of Strake that it
  is built from."""
_SLOT = """\
- A machine has two root partitions, or *slots*. It runs from one, and installs updates in the
  other. *STATE* is the writable partition, with `/var`, `/home` and your changes to `/etc`."""
_CLUSTER = """\
- In a cluster, a *member* is a machine that runs an etcd server, and a *worker* is one that does
  not. A *secure* cluster has mutual TLS and access control, and an *open* cluster has neither."""

TERMS: dict[str, tuple[str, ...]] = {
    "strake": (_BRAND, _PRODUCT, _FLAVOR, _CHANNEL),
    "strake-machines": (_BRAND, _FLAVOR, _SLOT, _CLUSTER),
    "strake-your-own-system": (_BRAND, _PRODUCT, _FLAVOR),
    "strake-publishing": (
        _BRAND,
        _CHANNEL,
        "- A *long-term line* is a channel that stays on one release and its hotfixes.",
        _REPOSITORY,
        _QUALIFICATION,
        _REBUILDER,
        _BARRIER,
        _FLAVOR,
        _WAIVER,
        "- A *hold* is an entry in the brand's `holds.toml` that keeps a package at its version.",
    ),
    "strake-security": (
        _BRAND,
        _CHANNEL,
        _REPOSITORY,
        """\
- The *targets* metadata names the key of each channel. The root and targets keys are kept
  *offline*. The *online* keys are those that routine commands sign with.""",
        _QUALIFICATION,
        """\
- A *decision* is an entry in the brand's `audit.toml` that gives your own verdict on a
  vulnerability, for example that it does not affect your releases.""",
    ),
    "strake-repository": (
        _BRAND,
        _CHANNEL,
        _REPOSITORY,
        _SERVED_COPY,
        "- The *package archive* holds the Debian packages that the releases were built from.",
        _BARRIER,
        _REBUILDER,
    ),
    "strake-inspection": (_BRAND, _CHANNEL, _REPOSITORY, _SERVED_COPY, _REBUILDER, _WAIVER),
    "strake-testing": (
        "- A *lab* is a few test systems on a private network, in namespaces or virtual machines.",
        "- *fleet* runs systemd units across a cluster, and *gear* runs containers as services.",
        _CLUSTER,
        _BRAND,
        _PRODUCT,
        _FLAVOR,
        _SLOT,
    ),
    "strakectl": (
        _SLOT,
        "- A *staged* update is installed, and runs after the next reboot.",
        "- A *kept* release is an earlier one that the machine can install without a network.",
        "- `SERVER` is the source of updates, which you can set in `/etc/coreos/update.conf`.",
    ),
    "fleetctl": (
        """\
- *fleet* runs systemd units across a cluster. Its *registry* is the record of those units in etcd.
- A *template*, such as `web@.service`, has *instances*, such as `web@1.service`. A *global* unit
  runs on every eligible machine.""",
        _CLUSTER,
        """\
- A machine's *metadata* is a set of labels, such as `role=web`. A *config* is a cloud-config or
  Butane file for a *group*: all machines, or those with certain metadata.""",
    ),
    "gear": (
        """\
- A *project* is the set of containers that one Compose file describes. A *deployment* is what
  `gear deploy` makes of a Compose file or a JSON file.
- A *result file* is the record that `gear deploy` writes after it has deployed a JSON file.
- A *link* forwards a local port in a container to a port of another host.
- An *environment* is a named set of variables, which several containers can share.""",
    ),
    "updateservicectl": (
        """\
- An *application* is something that the server updates, by default the operating system. A
  *package* is one version of it, and an *instance* is a machine that runs it.
- Each machine is in a *group*, and each group follows a *channel*, which names a version. A machine
  *checks* with the server regularly for an update.
- A *rollout* brings one version to one group. Its *plan* has either *stages*, such as 1 %, 10 % and
  100 % of the machines, or a *ramp*, on which that share grows in equal steps. The *soak* is the
  time for which a stage's machines must run the version before the next stage begins.
- By default, a rollout *stops* when a machine rolls back, and stays stopped until `rollout reset`.
  Errors and machines that fall silent only put it *on hold*, which ends when those failures end.
  `--stop-after-failures` and `--stop-above-percent` replace the default thresholds of both.
- A release's *signed percentage* is the share of machines to which the release repository offers
  it. No rollout goes beyond it.
- A *zone* is a set of machines, such as a rack. A *window* is a time at which a group may update.
- A *reboot lock* has *slots*, and a machine that uses the lock must hold one to reboot. Machines
  ask for a slot with the FleetLock protocol.""",
    ),
}
"""The items of a Markdown list, by the name of the page."""


def terms(name: str) -> str:
    """Return the list of terms for a page, or "" if the page has none."""
    return "This page uses these terms:\n\n" + "\n".join(TERMS[name]) if name in TERMS else ""

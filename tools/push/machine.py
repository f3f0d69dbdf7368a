"""The three operations on a development machine: push files, push an image, and go back.

`session.call("MODULE:FUNCTION")` runs a function of `services.update.push` on the machine. `Facts`
is what the machine says about itself, and `facts.pushed` has a digest for each path that earlier
pushes have changed.
"""

import base64
import json
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from services.lib.files import sha256
from services.lib.text.controls import printable
from services.lib.text.plural import counted
from services.lib.text.sizes import megabytes
from tools.push import blocks, plan, restarts
from tools.push.baseline import Baseline
from tools.push.errors import Disconnected, PushError
from tools.push.facts import Facts, Unit
from tools.push.imports import ImportGraph
from tools.push.session import Session
from tools.push.sources import Digests, Sources

_REBOOT_S = 20 * 60
"""An image that hangs has 15 minutes before the machine falls back."""
_RETRY_S = 2.0
_MAX_LISTED = 8


@dataclass(frozen=True, slots=True)
class DevelopmentMachine:
    """A machine to push to. Its methods raise PushError.

    Attributes:
        say: prints a line for the user.
        await_ssh: returns when a connection is worth trying, and raises if the machine is gone.
    """

    session: Session
    say: Callable[[str], None]
    await_ssh: Callable[[], None] = lambda: None

    def facts(self) -> Facts:
        """Ask the machine about itself."""
        return Facts(**self.session.call("facts:machine"))

    def facts_after_any_reboot(self) -> Facts:
        """Ask the machine about itself. If the connection has ended, wait until it has booted."""
        if not self.session.has_ended:
            with suppress(Disconnected):
                return self.facts()
            # After a power cut, the old connection looks open until it is used, as it just was. Try
            # once more, which opens a new connection.
            return self.facts()
        self.say(f"the connection has ended; waiting for {self.session.name}")
        deadline = time.monotonic() + _REBOOT_S
        while True:
            self.session.close()
            time.sleep(_RETRY_S)
            try:
                self.await_ssh()
                self.session.call("facts:finish_boot")
                return self.facts()
            except Disconnected:
                if time.monotonic() > deadline:
                    raise

    def push_files(
        self, facts: Facts, sources: Sources, baseline: Baseline, also: Sequence[str] = ()
    ) -> None:
        """Lay the changed files over the running image, and restart the units that use them.

        `also` names further units to restart.

        Raises:
            NeedsImage: a change takes effect only in a new image. The machine is unchanged.
        """
        now = sources.digests()
        wanted = plan.make(sources, now, baseline, facts.extensions)
        digests = wanted.digests
        before = facts.pushed
        changed = sorted(
            path for path in {*before, *digests} if before.get(path) != digests.get(path)
        )
        running = [Unit(*fields) for fields in self.session.call("facts:units")]
        graph = ImportGraph(now, sources.read)
        if not changed:
            self.say(f"{self.session.name} has the files of the work tree already")
            failed = restarts.still_failed(digests, running, _scripts(sources, now), graph)
            self._restart(sorted({*failed, *also}), {})
            return
        # `tree` has the paths that the machine has after the push. `baseline.rows` are the image's.
        deleted = {path for path, change in wanted.changes.items() if change is None}
        tree = {*baseline.rows, *digests} - deleted
        actions = restarts.decide(changed, tree, running, _scripts(sources, now), graph)
        etc_merge_output = self.session.call(
            "layer:apply",
            wanted.blobs,
            entries=[entry._asdict() for entry in wanted.entries],
            digests=digests,
            stop=actions.stop,
            commands=actions.commands,
        )
        self._list_changes(changed, tree, digests)
        # The updated and removed files have just been listed. Show the merge's other messages.
        for line in etc_merge_output:
            if not line.startswith(("updated ", "removed ")):
                self.say(f"note: {printable(line)}")
        if wanted.is_interpreted and "etcd.service" in actions.restart:
            self.say("note: etcd runs from source, at half speed, until you push an image")
        if actions.stop:
            self.say(f"stopped {', '.join(actions.stop)}")
        has_started_units = self._restart([*actions.restart, *also], actions.start)
        if not has_started_units and not actions.stop:
            self.say("restarted nothing: no running unit is known to use that; see --restart")

    def _list_changes(
        self, changed: Sequence[str], tree: set[str], digests: Mapping[str, object]
    ) -> None:
        # A changed path that is not in `digests` was pushed earlier, and is now as in the image.
        for path in changed[:_MAX_LISTED]:
            verb = "pushed" if path in digests else "restored"
            self.say(f"{verb if path in tree else 'removed'} /{path}")
        if len(changed) > _MAX_LISTED:
            self.say(f"and {counted(len(changed) - _MAX_LISTED, 'more file')}")

    def _restart(self, units: Sequence[str], start: Mapping[str, str]) -> bool:
        """Restart `units`, start the newly enabled ones, and return whether there was any unit.

        `start` maps the link that enables a unit to that unit. For each unit, the machine answers
        with None if it has started, and otherwise with the end of its log.
        """
        logs = (
            self.session.call("layer:restart", units=units, links=start) if units or start else {}
        )
        good = {unit for unit, log in logs.items() if log is None}
        for verb, names in (("restarted", good & {*units}), ("started", good - {*units})):
            if names:
                self.say(f"{verb} {', '.join(sorted(names))}")
        if failed := sorted(logs.keys() - good):
            self._quote([line for unit in failed for line in logs[unit].splitlines()])
            raise PushError(f"{', '.join(failed)} did not start", "fix the cause, and push again")
        return bool(logs)

    def push_image(self, facts: Facts, image: Path, extensions: Mapping[str, Path]) -> None:
        """Install a development image with its extensions, reboot, and wait until it is healthy.

        Args:
            image: the outputs of `tools.image.development_step`.
        """
        uki = json.loads((image / "uki.json").read_text())
        is_running = uki["root_hash"] == facts.root_hash
        if not is_running:
            salt, leaves = map(base64.b64decode, self.session.call("image:running_blocks"))
            runs, missing = blocks.compare(image / "root.slot", salt, leaves)
            blobs = {"uki": (image / "strake.efi").read_bytes(), "blocks": missing}
            size = megabytes(sum(map(len, blobs.values())))
            self.say(f"writing the inactive slot of {self.session.name}, with {size} to send")
            self.session.call("image:install", blobs, name=uki["name"], runs=runs)
        # The machine answers with the names of the extensions whose builds it did not have yet.
        replaced = extensions and self.session.call(
            "image:put_extensions",
            {f"{name}.raw": file.read_bytes() for name, file in extensions.items()},
            version=uki["release"],
            digests={name: sha256(file) for name, file in extensions.items()},
        )
        if is_running and not replaced and not facts.pushed:
            self.say(f"{self.session.name} runs this image already")
            return
        after, is_healthy = self._reboot(facts)
        has_booted = after.root_hash == uki["root_hash"] and is_healthy
        if replaced:
            # The machine deletes the old builds, or goes back to them if the boot has failed.
            self.session.call(
                "image:settle_extensions", version=uki["release"], has_booted=has_booted
            )
        if not has_booted:
            if is_running:
                raise PushError(f"{self.session.name} is not healthy", "see: strakectl health")
            raise self._fell_back(facts, "the new image")
        self.say(f"{self.session.name} runs the new image, and is healthy")

    def reset(self, facts: Facts) -> None:
        """Remove the pushed files, and replace a development image with the channel's release."""
        if not facts.is_modified:
            self.say(f"{self.session.name} is not modified")
            return
        if facts.is_development:
            # Remove the pushed files first: they may have broken the update agent.
            if facts.pushed:
                self.session.call("layer:apply", entries=[], digests={}, stop=[], commands=[])
            self.say(f"updating {self.session.name} from its channel")
            self.say(printable(self.session.call("image:update")))
        after, is_healthy = self._reboot(facts)
        if after.is_development:
            raise self._fell_back(facts, "the release")
        if not is_healthy:
            raise PushError(f"{self.session.name} is not healthy", "see: strakectl health")
        self.say(f"{self.session.name} runs {after.version}, and follows its channel again")

    def _reboot(self, before: Facts) -> tuple[Facts, bool]:
        """Reboot, and return the machine's facts and whether it is healthy.

        If a new image is unhealthy, the machine reboots again by itself, and in the end falls back
        to the image that it ran `before`. This method waits through all of those boots.
        """
        self.say(f"rebooting {self.session.name}")
        with suppress(Disconnected):
            self.session.call("facts:reboot")
        deadline = time.monotonic() + _REBOOT_S
        while True:
            self.session.close()
            time.sleep(_RETRY_S)
            try:
                self.await_ssh()
                facts = self.facts()
                if facts.boot_id != before.boot_id:
                    is_healthy = self.session.call("facts:finish_boot")
                    if is_healthy or facts.root_hash == before.root_hash:
                        return facts, is_healthy
            except PushError:
                pass  # The machine is going down, or is not up yet.
            if time.monotonic() > deadline:
                raise PushError(
                    f"{self.session.name} is not back after {_REBOOT_S // 60} minutes",
                    "look at its console; after a power cycle, it boots the previous image",
                )

    def _fell_back(self, before: Facts, what: str) -> PushError:
        """Print the errors of the failed boot, and return the exception that reports the fallback.

        If there are no such errors, the image is taken not to have booted at all.
        """
        errors = self.session.call("facts:last_errors", before=before.boot_id)
        self._quote(errors)
        return PushError(
            f"{what} did not {'become healthy' if errors else 'boot'}, and {self.session.name} has"
            " fallen back to the previous one",
            "see: journalctl -b -1" if errors else "see the machine's console",
        )

    def _quote(self, lines: Sequence[str]) -> None:
        for line in lines:
            self.say(f"  {printable(line)}")


def _scripts(sources: Sources, now: Digests) -> Callable[[str], str]:
    """Return a function from a path in the image to the text of the overlay's script there."""

    def script(path: str) -> str:
        candidates = (overlay + path for overlay in reversed(sources.overlays))
        data = next((sources.read(source) for source in candidates if source in now), b"")
        return data.decode(errors="replace") if data.startswith(b"#!") else ""

    return script

"""A terminal into which a test types, as a reader of a tutorial does."""

import os
import pty
import re
import signal
import subprocess
import threading
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

_TIMEOUT_S = 5400
_ESCAPE = re.compile(r"\x1b(?:\[[0-9;?!]*[A-Za-z]|\][^\x07\x1b]*(?:\x07|\x1b\\))|\r")
_HOST_PROMPT = r"\[status (\d+)\] host> "
_MACHINE_PROMPT = r"core@[^\n]*\$ "


class Terminal:
    """An interactive shell on a pseudo-terminal. All output is also appended to `log`."""

    def __init__(self, directory: Path, env: Mapping[str, str], log: Path) -> None:
        self._keyboard, screen = pty.openpty()
        prompts = {"PS1": "[status $?] host> ", "PS2": "", "TERM": "dumb", "PAGER": "cat"}
        shell = ("bash", "--norc", "--noediting", "-o", "pipefail", "-i")
        self._shell = subprocess.Popen(
            # Under nohup, the shell's jobs would otherwise ignore the hang-up, and keep running.
            ["env", "--default-signal", "setsid", "--ctty", *shell],
            cwd=directory,
            env={**env, **prompts},
            stdin=screen,
            stdout=screen,
            stderr=screen,
        )
        os.close(screen)
        self._output = b""
        self._seen = 0
        self._changed = threading.Condition()
        threading.Thread(target=self._read, args=(log,), daemon=True).start()
        self.expect(_HOST_PROMPT)

    def _read(self, log: Path) -> None:
        with suppress(OSError), log.open("ab", buffering=0) as file:
            while data := os.read(self._keyboard, 1 << 16):
                file.write(data)
                with self._changed:
                    self._output += data
                    self._changed.notify()

    def _unseen(self) -> str:
        return _ESCAPE.sub("", self._output[self._seen :].decode(errors="replace"))

    def type(self, text: str) -> None:
        """Type text. `expect` then sees only what follows."""
        with self._changed:
            self._seen = len(self._output)
        os.write(self._keyboard, text.encode())

    def expect(self, pattern: str) -> re.Match[str]:
        """Wait for output. It is a failure if the host's shell prompts first."""
        with self._changed:
            either = re.compile(f"{pattern}|{_HOST_PROMPT}")
            self._changed.wait_for(lambda: either.search(self._unseen()), _TIMEOUT_S)
            found = re.search(pattern, self._unseen())
            assert found, f"no {pattern!r} in:\n{self._unseen()[-4000:]}"
            return found

    def finish(self) -> str:
        """Wait for the host's command to succeed, and return its output."""
        found = self.expect(_HOST_PROMPT)
        assert found[1] == "0", found.string[-4000:]
        return found.string

    def wait_for_login(self) -> None:
        """Wait until a machine that boots in this terminal has logged its user in."""
        self.expect(rf"login:[\s\S]*{_MACHINE_PROMPT}")

    def run_on_machine(self, line: str) -> str:
        """Run a command on the machine's console, and return its output."""
        self.type(f"{line}\n")
        if line.endswith("reboot"):
            self.wait_for_login()
            return ""
        if line.endswith("poweroff"):
            return self.finish()
        output = self.expect(rf"\n[^\n]*{_MACHINE_PROMPT}").string
        self.type("echo status=$?.\n")
        status = self.expect(rf"status=(\d+)\.[\s\S]*{_MACHINE_PROMPT}")[1]
        assert status == "0", f"{line}\n{output[-4000:]}"
        return output

    def close(self) -> None:
        """Hang up, which ends the shell and its job."""
        self._shell.send_signal(signal.SIGHUP)
        self._shell.wait(60)
        os.close(self._keyboard)

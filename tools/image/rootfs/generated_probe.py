"""Import modules, and print their dataclasses' methods: `python -I FILE DIRECTORY MODULE…`.

The output is a JSON list of sources. A module that cannot be imported here, such as one that needs
gRPC, is left out. Its classes are then compiled on the machine.
"""

import json
import sys


def _main() -> None:
    sys.path.insert(0, sys.argv[1])
    found: set[str] = set()

    def record(event: str, arguments: tuple[object, ...]) -> None:
        # Python raises the audit event `compile` for each source that it compiles, also in `exec`.
        if event == "compile" and isinstance(source := arguments[0], bytes):
            caller = sys._getframe(1).f_globals.get("__name__")
            if caller == "dataclasses":
                found.add(source.decode())

    sys.addaudithook(record)
    for name in sys.argv[2:]:
        try:
            __import__(name)
        except ImportError:
            continue
    print(json.dumps(sorted(found)))


if __name__ == "__main__":
    _main()

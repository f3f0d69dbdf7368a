"""Keep the volumes that an image declares, for the units that fleetctl and gear generate.

podman gives each `VOLUME` of an image an anonymous volume, which `--rm` deletes with the container.
Only the machine can see the image, so a drop-in inspects it before each start. It mounts a named
volume at each such path, through `mounts` in containers.conf(5). The unit's file stays as it is.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from services.fleet.model import Data, Option, Unit
from services.fleet.unit import volumes
from services.fleet.unit.text import quoted

_SCRIPT = """
set -ef; file=$1 image=$2 prefix=$3; shift 3
unset CONTAINERS_CONF_OVERRIDE
podman image exists "$image" || podman pull "$image"
paths=$(podman image inspect --format '{{range $p, $_ := .Config.Volumes}}{{println $p}}{{end}}' \
    "$image")
mounts=$(printf '%s\\n' "$paths" | while IFS= read -r path; do
    path=${path%/}
    for given in "" "$@"; do [ "$path" != "${given%/}" ] || continue 2; done
    name=$(printf %s "$path" | tr -c A-Za-z0-9_. -)
    printf "'type=volume,source=%s,destination=%s'," "$prefix$name" "$path"
done)
if [ -z "$mounts" ]; then exec rm -f "$file"; fi
printf '[containers]\\nmounts=[%s]\\n' "$mounts" >"$file.conf"
printf "CONTAINERS_CONF_OVERRIDE='%s'\\n" "$file.conf" >"$file"
"""
"""Takes the file to write, the image, a prefix for volume names, and the paths already mounted.

It writes the mounts to `FILE.conf`, and an environment variable that points podman at it to `FILE`.
The loop skips empty lines and the mounted paths. The volume for `/var/db` is named `PREFIX-var-db`.
If no path is left, `FILE` is removed.
"""


def drop_in(unit: Unit, options: Sequence[Option], file: Path) -> str:
    """Return a unit's drop-in, or "". It creates `file` if the image declares other volumes."""
    image = volumes.generated_image(options)
    if not image or unit.requirements.data not in (Data.LOCAL, Data.AS_IMAGE):
        return ""
    prefix = volumes.name_for(unit.name)
    words = [quoted(word) for word in (_SCRIPT, "-", str(file), image, prefix)]  # "-" is `$0`.
    for volume in volumes.mounted(options):
        if ":" in volume:
            target = volume.split(":")[1]  # SOURCE:TARGET[:OPTIONS]
            # It comes from the unit's own command, so it is escaped already.
            words.append(f'"{target}"')
    path = str(file).replace("%", "%%")
    return f"[Service]\nEnvironmentFile=-{path}\nExecStartPre=/bin/sh -c {' '.join(words)}\n"

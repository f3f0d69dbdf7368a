"""`POST /jobs`: run a container once, as a transient unit."""

from __future__ import annotations

from services.containers.api.errors import ApiError, Invalid
from services.containers.api.messages import Request, Response, known_fields
from services.containers.host import files, systemd
from services.containers.host.local_images import obtain_image
from services.lib import proc


def run(request: Request) -> Response:
    """Run an image once, as a job.

    As in geard, wait for the container only if the client follows its output.
    """
    types = {"Name": str, "Image": str, "Command": str, "Arguments": list}
    job = known_fields(request.json(), "the job", **types)
    if not job.get("Image"):
        raise Invalid("the job needs an Image")
    words = [job["Command"]] if job.get("Command") else []
    words += job.get("Arguments", [])
    if not all(isinstance(word, str) and "\0" not in word for word in words):
        raise Invalid("the job's Command and Arguments must be strings without NUL characters")
    image = obtain_image(job["Image"], request.progress).id
    if files.provide("slices"):
        systemd.reload()
    name = f"job-{request.id}"
    argv = ["systemd-run", "--quiet", "--collect", f"--unit={name}", "--slice=container.slice"]
    argv += ["--service-type=exec", "--property=Delegate=yes", "--description=gear job"]
    if request.follows:
        argv += ["--pipe", "--wait"]
    argv += ["podman", "run", "--rm", "--pull=never", "--cgroups=split", f"--name={name}"]
    argv.append("--log-driver=none")
    if job.get("Command"):
        argv.append("--entrypoint=")  # An empty entrypoint makes podman run the words as they are.
    argv.append(image)
    argv += (word.replace("$", "$$") for word in words)  # systemd would expand $NAME.
    try:
        proc.run(argv, on_line=request.progress, output=proc.Output.DISCARD)
    except proc.ProgramFailed as error:
        if not request.follows:
            raise
        raise ApiError(f"the job exited with status {error.returncode}") from None
    return Response(headers={"X-Unit": f"{name}.service"})

"""The files of a product that has a Containerfile and carries a container image."""

from pathlib import Path

TOOL = "/usr/bin/acme-tool"
AGENT_TAG = "localhost/agent:latest"
AGENT_REPORT = "/var/lib/agent/seen"

_TOOL_UNIT = f"""\
[Service]
Type=oneshot
RemainAfterExit=yes
User=acme
ExecStart={TOOL}

[Install]
WantedBy=multi-user.target
"""
_AGENT_UNIT = f"""\
[Container]
Image={AGENT_TAG}
Pull=never
Network=none
Volume=/var/lib/agent:/report

[Quadlet]
DefaultDependencies=false

[Service]
Type=oneshot
RemainAfterExit=yes
StateDirectory=agent

[Install]
WantedBy=multi-user.target
"""


def write(directory: Path, base: str, edition: str) -> None:
    """Add the files to a brand. The tool prints `edition`, and the agent's container writes it.

    `base` is a pinned image that holds busybox.
    """
    files = {
        "Containerfile": f"""\
FROM strake
COPY --chmod=755 acme-tool {TOOL}
COPY acme-tool.service /usr/lib/systemd/system/
COPY agent.container /usr/share/containers/systemd/
RUN echo 'u acme 480' > /usr/lib/sysusers.d/acme.conf \\
    && systemctl enable acme-tool.service \\
    && python3 -c 'print("{edition}")' > /usr/share/acme-edition
""",
        "acme-tool": "#!/bin/sh\ncat /usr/share/acme-edition\n",
        "acme-tool.service": _TOOL_UNIT,
        "agent.container": _AGENT_UNIT,
        "images/agent/Containerfile": f"""\
FROM {base}
RUN echo {edition} > /edition
CMD cat /edition > /report/seen
""",
    }
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text, "utf-8")
    settings = directory / "brand.toml"
    entry = '\n[[container_image]]\nname = "agent"\n'
    settings.write_text(settings.read_text("utf-8").removesuffix(entry) + entry, "utf-8")

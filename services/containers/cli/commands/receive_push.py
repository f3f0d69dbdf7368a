"""`gear receive-push`, the hook of gear's Git repositories."""

from __future__ import annotations

import sys
from argparse import Namespace

from services.containers.client import LOCAL, Client, Locator, projects
from services.containers.repositories import push


def receive_push(args: Namespace, client: Client) -> None:
    """Build and deploy what is being pushed. Git runs this command."""

    def deploy_service(container: str, image: str) -> None:
        from services.containers.cli.commands import deploy  # It is slow to load.

        document, (service,) = projects.find(client, Locator(LOCAL, container))
        deploy.set_image(client, Locator(LOCAL, document["Name"]), document, service, image)
        sys.stdout.flush()

    push.run_hook(deploy_service)

"""Create the object (a Reader) with which CLI commands poll one cluster's live state."""

import sys
from typing import TYPE_CHECKING

from guards.kube.access import CLUSTER
from guards.parameters import ASKED

if TYPE_CHECKING:
    from guards.kube.api.client import Client
    from workflows.live.polling import Reader
    from workflows.terminal.options import Target

OF_A_RUN = tuple(spec.name for spec in ASKED if spec.name not in ("clusterName", "clusterNamespace"))
"""Names of all run parameters except those that select the Cluster."""


def reader(client: "Client", target: "Target", name: str = "") -> "Reader":
    """Return a Reader for the target cluster. `name` selects one run; if it is empty, the latest is used."""
    # These imports are deferred, so that `--help` and the offline commands start quickly.
    from guards.kube.capi.observe import Observer
    from guards.output.journal import Journal
    from guards.runner.poller import Poller
    from workflows.live.mode import detect
    from workflows.live.polling import Reader

    client.served_version(CLUSTER)  # fail at once if the API is unreachable, instead of retrying
    mode = detect(client, target.namespace, target.parameters)
    parameters = mode.applied_to(target.parameters, target.given)
    poller = Poller(Observer(client, client, parameters), client, Journal(sys.stderr))
    return Reader(
        cluster=client,
        poller=poller,
        namespace=target.namespace,
        name=name,
        limits=(client.reads, poller.observer.pace),
        mode=mode,
    )

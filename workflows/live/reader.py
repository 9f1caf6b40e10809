"""Create the `SituationReader` with which CLI commands poll one cluster's live state."""

import sys
from typing import TYPE_CHECKING

from guards.kube.access import CLUSTER
from guards.parameters import USER_PARAMETER_SPECS

if TYPE_CHECKING:
    from guards.kube.api.client import Client
    from workflows.live.polling import SituationReader
    from workflows.terminal.target import Target

RUN_ONLY_PARAMETERS = tuple(
    spec.name for spec in USER_PARAMETER_SPECS if spec.name not in ("clusterName", "clusterNamespace")
)


def create_reader(
    client: Client, target: Target, name: str = "", *, finds_stray_nodes: bool = False
) -> SituationReader:
    """Return a reader for the target cluster. `name` selects one run; if it is empty, the latest is used."""
    # These imports are deferred, so that `--help` and the offline commands start quickly.
    from guards.kube.capi.observe import Observer
    from guards.output.journal import Journal
    from guards.runner.poller import Poller
    from workflows.live.mode import detect_mode
    from workflows.live.polling import SituationReader

    client.served_version(CLUSTER)  # fail at once if the API is unreachable, instead of retrying
    mode = detect_mode(client, target.namespace, target.parameters)
    parameters = mode.resolve_parameters(target.parameters, target.arguments)
    poller = Poller(Observer(client, client, parameters), client, Journal(sys.stderr))
    return SituationReader(
        cluster=client,
        poller=poller,
        run_namespace=target.namespace,
        run_name=name,
        rate_limiters=(client.read_limiter, poller.observer.rate_limiter),
        mode=mode,
        finds_stray_nodes=finds_stray_nodes,
    )

"""Read the volumes of each workload cluster, with the kubeconfig that runs use."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from guards.checks.credentials import Secrets
from guards.checks.outcome import Unusable
from guards.checks.session import WorkloadCluster
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from guards.probes.workload_reads import WORKLOAD_READ_SECONDS
from guards.shared.workload_access import KUBECONFIGS
from workflows.connect.volumes import Survey, policy_of, pools_of, survey
from workflows.live.checks import AT_ONCE, secrets_in
from workflows.site import Cluster, Site


def surveys(client: Client, site: Site) -> dict[str, Survey | str]:
    """Return the result or the error for each cluster whose runs read its volumes, by NAMESPACE/NAME."""
    clusters = site.enforced if site.preconditions.local_volumes else ()
    secrets = secrets_in(client, site.argo.namespace)
    with ThreadPoolExecutor(AT_ONCE) as threads:
        results = threads.map(partial(_survey_cluster, secrets, site), clusters)
    return {f"{cluster.namespace}/{cluster.name}": result for cluster, result in zip(clusters, results, strict=True)}


def _survey_cluster(secrets: Secrets, site: Site, cluster: Cluster) -> Survey | str:
    """Return the cluster's volumes that the config file does not account for, or the message of the read error."""
    try:
        workload = WorkloadCluster(cluster.namespace, cluster.name, secrets)
        with workload.session(KUBECONFIGS, WORKLOAD_READ_SECONDS) as reader:
            return survey(reader, policy_of(site, cluster), pools_of(cluster))
    except (KubeError, OSError, Unusable, ValueError) as error:
        return str(error)

"""Read the volumes of each workload cluster, with the kubeconfig that runs use."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from guards.checks.credentials import SecretReader
from guards.checks.outcome import UnusableCredential
from guards.checks.session import WorkloadCluster
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from guards.shared.workload_access import KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS
from workflows.connect.volumes import VolumeSurvey, list_pool_keys, survey_volumes, volume_policy
from workflows.live.checks import MAX_PARALLEL_CHECKS, make_secret_reader
from workflows.site import Cluster, Site


def survey_clusters(client: Client, site: Site) -> dict[str, VolumeSurvey | str]:
    """Return the result or the error for each cluster whose runs read its volumes, by NAMESPACE/NAME."""
    clusters = site.enforced if site.preconditions.local_volumes else ()
    secrets = make_secret_reader(client, site.argo.namespace)
    with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
        results = threads.map(partial(_survey_cluster, secrets, site), clusters)
    return {f"{cluster.namespace}/{cluster.name}": result for cluster, result in zip(clusters, results, strict=True)}


def _survey_cluster(secrets: SecretReader, site: Site, cluster: Cluster) -> VolumeSurvey | str:
    """Return the cluster's volumes that the config file does not account for, or the message of the read error."""
    try:
        workload = WorkloadCluster(cluster.namespace, cluster.name, secrets)
        with workload.session(KUBECONFIGS_SECRET, WORKLOAD_READ_SECONDS) as reader:
            return survey_volumes(reader, volume_policy(site, cluster), list_pool_keys(cluster))
    except (KubeError, OSError, UnusableCredential, ValueError) as error:
        return str(error)

"""Under Argo CD, a module's tests share one repository and one workload cluster, and leave the gate closed.

A management cluster that is already running is reused and left running. CAPI_ROLLOUT_KEEP=1 keeps a new one too.
"""

import os
import secrets
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from ci.cluster import lifecycle, network, pods
from ci.cluster.settings import KUBECONFIG, pins
from tests.system.cluster.gate.support.judge import judging
from tests.system.cluster.gate.support.lab import CLUSTER, Lab
from tests.system.cluster.support.management import TALOS_LAB, Management
from tests.system.gitops import provision
from tests.system.gitops.argocd import ArgoCd
from tests.system.gitops.flux import Flux, reconciling
from tests.system.gitops.installation import Installation
from tests.system.gitops.repository import Repository, install_wheel


@contextmanager
def running(level: str, folder: Path) -> Iterator[Management]:
    _, reused = lifecycle.status()
    try:
        lifecycle.up(level, TALOS_LAB)
        image = pods.step_image()
        yield Management(KUBECONFIG, folder, image.reference, image.manifest, image.archive)
    finally:
        if not reused and os.environ.get("CAPI_ROLLOUT_KEEP") != "1":
            lifecycle.down(purge=False)


@pytest.fixture(scope="session")
def management(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Management]:
    with running("gitops", tmp_path_factory.mktemp("gitops")) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install_wheel(tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def repository(
    management: Management, programs: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Repository]:
    namespace = f"gitops-{secrets.token_hex(3)}"
    created = Repository(tmp_path_factory.mktemp("repository"), programs, provision.config(namespace, management.image))
    try:
        provision.install(management, created, namespace)
        yield created
    finally:
        print(*ArgoCd(management).evidence(), sep="\n")
        ArgoCd(management).remove_all()
        provision.uninstall(management, namespace, "sensors,eventsources,workflows,clusters")


@pytest.fixture
def site(management: Management, repository: Repository) -> Iterator[Installation]:
    """Yield the test cluster that Argo CD manages, with a new watch that records its Machines."""
    namespace, argocd = repository.config["argo"]["namespace"], ArgoCd(management)
    with judging(management.api, namespace, CLUSTER) as judge:
        lab = Lab(management, namespace, repository.path / "rollout.yaml", {}, judge)
        yield Installation(repository, argocd, lab)
        print(*lab.evidence(), *argocd.evidence(), sep="\n")


@pytest.fixture
def flux(go_module: Callable[[str], Path], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Flux]:
    module = go_module(f"github.com/fluxcd/kustomize-controller@{pins()['GITOPS_KUSTOMIZE_CONTROLLER_VERSION']}")
    with running("capi", tmp_path_factory.mktemp("site")) as management, ExitStack() as stack:
        stack.enter_context(network.inside())
        namespace = f"flux-{secrets.token_hex(3)}"
        management.kubectl("create", "namespace", namespace)
        stack.callback(provision.uninstall, management, namespace, "workflows,clusters")
        yield stack.enter_context(reconciling(management, namespace, module, tmp_path_factory.mktemp("flux")))

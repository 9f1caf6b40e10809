"""Tests of the `hosts` precondition, which inspects bare-metal hosts, on a private API server with the exported Roles.

No controller runs: the tests write every object. If CAPI_ROLLOUT_HOST_CRDS is set, the providers' real CRDs validate
the objects. Otherwise CRDs without a schema serve them.
"""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from ci.cluster.capi import SIDERO
from ci.cluster.settings import pins
from guards.core.model import Snapshot
from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.access import (
    CLUSTER,
    INFRA_GROUP,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_SET,
    TALOS_CONFIG,
    TALOS_CONTROL_PLANE,
)
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters
from guards.probes.prober import Prober
from guards.shared.preconditions import Probe
from guards.simulator import LAB, Simulation
from tests.support.hosts.cases import CASES, Case
from tests.support.hosts.racks import CP, NEW, WORKERS, Metal3, Rack, Sidero
from tests.support.site import without_safeguards
from tests.system.cluster.support.admission import path_of, until
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.community import STRICT, TALOS_KINDS, Lab, crds_in, management
from tests.system.cluster.support.crds import schemaless
from tests.system.cluster.test_community import Modules
from workflows.doctor.collect import _find_missing_permissions
from workflows.manifests import rbac
from workflows.manifests.metadata import RUNNER_ACCOUNT
from workflows.site import Site

pytestmark = pytest.mark.cluster("tools")

CRDS = "CAPI_ROLLOUT_HOST_CRDS"
KINDS = (
    ("metal.sidero.dev", "Cluster", ("v1alpha2", "v1alpha1"), ("Server", "ServerClass")),
    (INFRA_GROUP, "Cluster", ("v1alpha3",), ("ServerBinding",)),
    (INFRA_GROUP, "Namespaced", ("v1alpha3",), ("MetalMachine", "MetalMachineTemplate")),
    (INFRA_GROUP, "Namespaced", ("v1beta2", "v1beta1"), ("Metal3Machine", "Metal3MachineTemplate")),
    ("metal3.io", "Namespaced", ("v1alpha1",), ("BareMetalHost",)),
)
"""The Sidero and Metal3 CRDs to install, each as (API group, scope, versions with the stored one first, kinds)."""


def provider_crds(newest: bool) -> Iterator[Object]:
    """Yield the Sidero and Metal3 CRDs.

    Unless `newest`, those with two versions serve only the older, like an earlier release.
    """
    folder = os.environ.get(CRDS)
    for group, scope, versions, kinds in KINDS:
        real = crds_in(Path(folder), kinds, versions[0]) if folder else {}
        for crd in (real.get(kind) or schemaless(group, scope, versions, kind) for kind in kinds):
            assert (crd["spec"]["group"], crd["spec"]["scope"]) == (group, scope)
            if not newest and len(versions) > 1:
                (older,) = (each for each in crd["spec"]["versions"] if each["name"] == versions[1])
                crd["spec"]["versions"] = [older | {"storage": True}]
            yield crd


class HostLab(Lab):
    """A Cluster whose three control-plane machines and two workers are outdated."""

    def __init__(self, stack: ExitStack, kubeconfig: Path, rack: type[Rack], version: str) -> None:
        super().__init__(kubeconfig)
        self._rack, self._version, kind = rack, version, rack.machine_kind
        infrastructure = {"version": version, "machines": kind, "templates": f"{kind}Template"}
        cluster = {"name": "homelab", "namespace": self.namespace, "infrastructure": infrastructure}
        config = {"argo": {"namespace": self.namespace}, "image": {"tag": "test"}, "enforce": True}
        config |= {"controlPlaneProvider": "talos", "preconditions": {"hosts": True}, "clusters": [cluster]}
        self.site = Site.model_validate(without_safeguards(config))
        self.apply(*rbac.build_manifests(self.site))
        self._snapshot: Snapshot | None = None
        self._written: dict[str, Object] = {}
        self.runner = stack.enter_context(self.as_runner())

        world = Simulation(timings=LAB, namespace=self.namespace, workers={WORKERS: 2})
        kinds = (CLUSTER, TALOS_CONTROL_PLANE, MACHINE_DEPLOYMENT, MACHINE_SET, MACHINE, TALOS_CONFIG)
        self._machines: dict[str, tuple[str, str, str]] = {}
        for item in (item for each in kinds for item in world.list(each, self.namespace, "", dict)):
            name, text = item["metadata"]["name"], json.dumps(item).replace("MetalMachine", kind)
            if item["kind"] in (TALOS_CONTROL_PLANE.name, MACHINE_DEPLOYMENT.name):
                text = text.replace("metal-1", NEW[name])
            self._store(json.loads(text))
            if item["kind"] == MACHINE.name:
                pool, prefix = (CP, "cp") if name.startswith(CP) else (WORKERS, "w")
                number = 1 + sum(each[0] == pool for each in self._machines.values())
                self._machines[f"{prefix}-{number}"] = pool, name, item["spec"]["infrastructureRef"]["name"]

    def rack(self) -> Rack:
        return self._rack(self._version, self.namespace, self._machines)

    def write(self, rack: Rack) -> None:
        """Make the host inventory in the API server match `rack`, rewriting only changed objects, with strict field
        validation.
        """
        wanted = {path_of(item): item for item in rack.objects}
        for path in [path for path, item in self._written.items() if wanted.get(path) != item]:
            if "deleting" in self._written.pop(path):
                self.must("PATCH", path, {"metadata": {"finalizers": None}})
            else:
                self.must("DELETE", path)
        for path, item in wanted.items():
            if path not in self._written:
                head = item["metadata"] | ({"finalizers": ["test.invalid/hold"]} if "deleting" in item else {})
                self.apply({key: item[key] for key in ("apiVersion", "kind", "spec")} | {"metadata": head})
                self._written[path] = item
                if "status" in item:
                    self.must("PATCH", f"{path}/status", {"status": item["status"]}, query_params=list(STRICT))
                if "deleting" in item:
                    self.must("DELETE", path)

    def outcomes(self) -> tuple[PreconditionOutcome, ...]:
        """Evaluate the `hosts` precondition as the runner ServiceAccount and return its outcomes.

        The Cluster API objects never change, so they are read only once.
        """
        client, parameters = self.runner, Parameters(clusterName="homelab", clusterNamespace=self.namespace)
        snapshot = self._snapshot = self._snapshot or Observer(client, client, parameters).poll()
        assert [bool(m.outdated_reasons) for m in snapshot.machines] == [True] * 5
        return (
            Prober(client, parameters, [Probe.HOSTS])
            .with_results(snapshot)
            .probe_results.outcomes_by_probe[Probe.HOSTS]
        )


Labs = dict[type[Rack], HostLab]


@pytest.fixture(scope="module", params=["newest", pytest.param("older", marks=pytest.mark.deep)])
def labs(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, go_module: Modules
) -> Iterator[Labs]:
    newest, talos = request.param == "newest", {}
    for part, pin, kinds in (("control-plane", "CACPPT", TALOS_KINDS[:1]), ("bootstrap", "CABPT", TALOS_KINDS[1:])):
        module = go_module(f"{SIDERO}-{part}-provider-talos@{pins()[f'{pin}_VERSION']}")
        talos |= crds_in(module / "config/crd/bases", kinds, "v1alpha3")
    providers = {each["spec"]["names"]["kind"]: each for each in provider_crds(newest)}
    with management(tmp_path_factory.mktemp("hosts"), go_module, talos | providers) as kubeconfig, ExitStack() as stack:
        yield {
            Sidero: HostLab(stack, kubeconfig, Sidero, "v1alpha2" if newest else "v1alpha1"),
            Metal3: HostLab(stack, kubeconfig, Metal3, "v1beta2" if newest else "v1beta1"),
        }


@pytest.mark.parametrize("case", CASES, ids=str)
def test_hosts_precondition_tells_usable_sidero_and_metal3_hosts_from_unusable_ones(labs: Labs, case: Case) -> None:
    lab = labs[case.rack]
    rack = lab.rack()
    for change in case.changes:
        change(rack)
    lab.write(rack)
    case.verify(lab.outcomes())


def test_missing_cluster_role_binding_makes_the_hosts_precondition_unknown_and_doctor_reports_it(labs: Labs) -> None:
    lab = labs[Sidero]
    (binding,) = (each for each in rbac.build_manifests(lab.site) if each["kind"] == "ClusterRoleBinding")
    user, servers = (
        f"system:serviceaccount:{lab.namespace}:{RUNNER_ACCOUNT}",
        path_of(lab.rack().hosts["w-1"]).removesuffix("/w-1"),
    )
    lab.write(lab.rack())
    with closing(Client(connect(str(lab._kubeconfig)))) as admin:
        assert _find_missing_permissions(admin, lab.site, RUNNER_ACCOUNT) == []
        lab.must("DELETE", path_of(binding))
        try:
            until(lambda: lab.send("GET", servers, user=user), 403)
            assert [each.status for each in lab.outcomes()] == [Status.UNKNOWN] * 2
            assert "list servers.metal.sidero.dev in all namespaces" in _find_missing_permissions(
                admin, lab.site, RUNNER_ACCOUNT
            )
        finally:
            lab.apply(binding)
            until(lambda: lab.send("GET", servers, user=user), 200)

"""A kind that is served only at an invented next API version is not known. It is neither absent nor malformed."""

from dataclasses import replace

import pytest

from guards.exits import Exit
from guards.kube import access
from guards.kube.access import Kind
from guards.kube.api.client import Client
from guards.kube.capi.control_planes.registry import KINDS
from guards.kube.errors import NotServed, UnknownApi
from guards.shared import releases
from guards.shared.releases import Component, find_api
from guards.shared.storage import StorageKind
from guards.storage.longhorn import reading as longhorn
from guards.storage.unguarded.policy import VolumePolicy
from guards.storage.unguarded.reading import MARKER_KINDS, read_inventory
from tests.support.api.faulty import Faulty, failure, reply
from workflows.connect.volumes import detect
from workflows.manifests.kinds import SENSOR

TALOS_CONFIG = replace(access.TALOS_CONFIG, versions=KINDS["TalosControlPlane"].versions)
CASES = [
    (releases.CLUSTER_API, access.MACHINE, "v1beta3"),
    (releases.CLUSTER_API, access.CLUSTER, "v1"),
    (releases.CLUSTER_API, KINDS["KubeadmControlPlane"], "v1beta3"),
    (releases.TALOS_CONTROL_PLANE, KINDS["TalosControlPlane"], "v1beta3"),
    (releases.COMMUNITY_CONTROL_PLANE, KINDS["TalosControlPlane"], "v1"),
    (releases.TALOS_BOOTSTRAP, TALOS_CONFIG, "v1beta3"),
    (releases.COMMUNITY_BOOTSTRAP, TALOS_CONFIG, "v1"),
    (releases.ARGO_WORKFLOWS, access.WORKFLOW, "v1beta1"),
    (releases.ARGO_EVENTS, SENSOR, "v1alpha2"),
    (releases.ROOK, MARKER_KINDS[StorageKind.ROOK], "v2alpha1"),
    (releases.LONGHORN, longhorn.VOLUME, "v1"),
    (releases.CLOUDNATIVEPG, MARKER_KINDS[StorageKind.CLOUDNATIVEPG], "v2"),
    (releases.PIRAEUS, MARKER_KINDS[StorageKind.LINSTOR], "v2"),
    (releases.METAL3, Kind("BareMetalHost", "metal3.io", "baremetalhosts", ("v1alpha1", "v1beta1")), "v1"),
    (releases.SIDERO_METAL, Kind("Server", "metal.sidero.dev", "servers", ("v1alpha1", "v1alpha2")), "v1alpha3"),
]
each_case = pytest.mark.parametrize(
    ("component", "kind", "version"), CASES, ids=lambda each: getattr(each, "name", each)
)


def serve(server: Faulty, kind: Kind, *versions: str) -> None:
    server.versions[kind.group] = list(versions)
    server.resources |= {f"{kind.group}/{version}": {kind.name: kind.plural} for version in versions}


def test_the_cases_cover_each_api_and_agree_with_it() -> None:
    assert {case[0] for case in CASES} == set(releases.COMPONENTS) - {releases.KUBERNETES, releases.TALOS}
    for _, kind, _ in CASES:
        assert set(find_api(kind.group, kind.name).versions) == set(kind.versions)


@each_case
def test_the_answer_names_the_newest_known_release(
    client: Client, server: Faulty, component: Component, kind: Kind, version: str
) -> None:
    serve(server, kind, version)
    for read in (lambda: client.list(kind, "default", "", dict), lambda: client.discovered(kind.group, kind.name)):
        with pytest.raises(UnknownApi) as raised:
            read()
        assert not isinstance(raised.value, NotServed)
        assert raised.value.exit == Exit.CONTRACT
        assert all(part in str(raised.value) for part in (component.name, str(component.newest), version))
    assert server.seen == []


@each_case
def test_a_known_version_is_preferred_to_the_new_one(
    client: Client, server: Faulty, component: Component, kind: Kind, version: str
) -> None:
    serve(server, kind, version, kind.versions[0])
    assert client.served_version(kind) == kind.versions[0], component.name
    assert client.discovered(kind.group, kind.name).versions == kind.versions[:1]


def test_a_kind_that_moved_on_in_a_shared_group_is_not_known_and_the_others_are_absent(
    client: Client, server: Faulty
) -> None:
    serve(server, access.WORKFLOW, "v1beta1", "v1alpha1")
    server.resources["argoproj.io/v1alpha1"] = {"Application": "applications"}
    server.script = [failure(404, "the server could not find the requested resource")]
    with pytest.raises(UnknownApi):
        client.list(access.WORKFLOW, "argo", "", dict)
    with pytest.raises(NotServed):
        client.list(SENSOR, "argo", "", dict)


def test_an_older_version_is_not_called_new(client: Client, server: Faulty) -> None:
    serve(server, access.MACHINE, "v1alpha4")
    with pytest.raises(NotServed):
        client.served_version(access.MACHINE)


@pytest.mark.parametrize("system", [StorageKind.ROOK, StorageKind.LONGHORN, StorageKind.LINSTOR])
def test_a_newer_storage_system_does_not_hide_its_disks(client: Client, server: Faulty, system: StorageKind) -> None:
    server.script = [
        reply(
            200, {"apiVersion": "v1", "kind": "PersistentVolumeList", "metadata": {"resourceVersion": "7"}, "items": []}
        )
    ]
    policy = VolumePolicy(guards_all_volumes=True)
    assert read_inventory(client, policy).undeclared_systems == []

    serve(server, MARKER_KINDS[system], "v2")
    with pytest.raises(UnknownApi):
        read_inventory(client, policy)
    assert any("not known" in error for error in detect(client).read_errors)

"""Finding the template that an infrastructure machine was cloned from.

An unreadable kind gives a reason, not an error.
"""

from collections.abc import Iterable

import pytest

from guards.kube.capi.control_plane_reader import InfrastructureReader
from guards.kube.capi.listings import ObjectCache
from guards.kube.errors import Forbidden, NotServed, Unreachable
from guards.kube.rate_limit import RateLimiter
from guards.shared.values import Reference
from tests.support.kube.plain import Plain
from tests.support.kube.wire import INFRASTRUCTURE, infrastructure_machine
from tests.support.messages import says

PLURAL = f"metalmachines.{INFRASTRUCTURE}"
DISCOVER = f"discover MetalMachine.{INFRASTRUCTURE}"
MAY = [f"may {verb} {PLURAL} in fleet" for verb in ("get", "list", "watch")]
LIST = "list metalmachines in fleet label=1"
LINE = (
    "add to clusters[].infrastructure of rollout.yaml: - {group: infrastructure.cluster.x-k8s.io, "
    "version: %s, machines: MetalMachine, templates: MetalMachineTemplate}, "
    "then capi-rollout install (under GitOps, add --no-apply and sync)"
)


def metal(name: str = "", kind: str = "MetalMachine", version: str = "") -> Reference:
    return Reference(INFRASTRUCTURE, kind, name, version)


def eye(cluster: Plain) -> InfrastructureReader:
    for item in cluster.objects:
        item["metadata"]["labels"] = {"label": "1"}
    return InfrastructureReader(ObjectCache(cluster.port, "fleet", "label=1", RateLimiter(1, 60, lambda: 0.0)))


def why(infrastructure: InfrastructureReader, named: Iterable[Reference] = (metal("a"),)) -> str:
    """Assert that looking up the infrastructure machines' templates finds none, and return the single reason given."""
    found, (reason,) = infrastructure.find_source_templates(named)
    assert found == {}
    return reason


def test_source_templates_are_found_for_infrastructure_machines_of_different_kinds() -> None:
    """Check template lookup across kinds.

    A reference without a name only causes its kind to be listed, and one to a missing object is skipped.
    """
    cluster = Plain(infrastructure_machine("a"), infrastructure_machine("a", "DevMachine", template="dev-1"))
    named = [metal(), metal("a"), metal("gone"), metal("a", "DevMachine")]
    found, reasons = eye(cluster).find_source_templates(named)
    assert found == {
        metal("a"): metal("metal-1", "MetalMachineTemplate"),
        metal("a", "DevMachine"): metal("dev-1", "DevMachineTemplate"),
    }
    assert reasons == ()
    assert [one for one in cluster.asked if one.startswith(("get", "list"))] == [
        LIST,
        "get metalmachines gone in fleet",
        "list devmachines in fleet label=1",
    ]


def test_unreadable_infrastructure_machine_kind_does_not_prevent_reading_the_other_kinds() -> None:
    cluster = Plain(infrastructure_machine("a"))
    found, (reason,) = eye(cluster).find_source_templates([metal("b", "Secret"), metal("a")])
    assert found.keys() == {metal("a")}
    assert says(reason, f"Secret.{INFRASTRUCTURE} of b", "not read")


def test_rbac_permissions_for_infrastructure_machines_are_checked_once_and_not_at_every_poll() -> None:
    cluster = Plain()
    mine = eye(cluster)
    mine.find_source_templates([metal()])
    mine.find_source_templates([metal()])
    assert cluster.forgotten() == [DISCOVER, *MAY, LIST, DISCOVER]
    denied = Plain()
    denied.fails = {MAY[0]: Forbidden(), MAY[2]: Forbidden()}
    mine = eye(denied)
    expected = f"{PLURAL} cannot be read (not permitted: get, watch in fleet): next: {LINE % 'v1alpha3'}"
    assert why(mine) == why(mine) == expected
    assert denied.forgotten() == [DISCOVER, *MAY, DISCOVER]
    denied.fails = {}
    mine.clear_forbidden_errors()
    assert mine.find_source_templates([metal()]) == ({}, ())


def test_forbidden_list_of_infrastructure_machines_makes_the_next_poll_recheck_its_rbac_permissions() -> None:
    cluster = Plain()
    mine = eye(cluster)
    cluster.fails = {LIST: Forbidden("no")}
    assert why(mine) == why(mine) == f"{PLURAL} cannot be read (no): next: {LINE % 'v1alpha3'}"
    assert cluster.forgotten() == [DISCOVER, *MAY, LIST] * 2


@pytest.mark.parametrize(("said", "version"), [("v1beta7", "v1beta7"), ("", "…")])
def test_message_for_kind_not_served_by_api_names_its_provider_and_the_referenced_version(
    said: str, version: str
) -> None:
    assert says(why(eye(Plain(version="")), [metal("a", version=said)]), "provider of MetalMachine", LINE % version)


def test_api_discovery_is_repeated_if_the_discovered_version_is_no_longer_served_when_listing() -> None:
    cluster = Plain()
    cluster.fails = {LIST: NotServed("v1alpha3 has gone")}
    assert says(why(eye(cluster)), PLURAL, "v1alpha3 has gone", "provider of MetalMachine", LINE % "v1alpha3")
    assert cluster.forgotten() == [DISCOVER, *MAY, LIST, DISCOVER, LIST]


def test_api_outage_while_listing_infrastructure_machines_raises_an_unreachable_error() -> None:
    cluster = Plain()
    cluster.fails = {LIST: Unreachable("later")}
    with pytest.raises(Unreachable):
        eye(cluster).find_source_templates([metal()])

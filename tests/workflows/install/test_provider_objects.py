"""`install` sets the sync period where an operator keeps it, and `uninstall` restores it."""

import pytest

from workflows.install.sync_period import PREVIOUS_PERIOD_ANNOTATION, with_previous_period, with_short_period

IMAGE = "cluster-api-controller"
SLOW, FAST = ({"additionalArgs": {"--sync-period": period}} for period in ("5m", "1m"))


def provider(manager, **annotations):
    return {"kind": "CoreProvider", "metadata": {"annotations": annotations}, "spec": {"manager": manager}}


@pytest.mark.parametrize(
    ("before", "after"), [({}, {"syncPeriod": "1m"}), ({"syncPeriod": "5m"}, {"syncPeriod": "1m"}), (SLOW, FAST)]
)
def test_period_is_set_in_one_place_and_restored(before, after):
    changed = with_short_period(with_short_period(provider(before), IMAGE), IMAGE)
    assert changed["spec"]["manager"] == after
    assert with_previous_period(changed, IMAGE) == provider(before)


def test_provider_with_the_period_in_both_places_is_repaired():
    broken = provider(SLOW | {"syncPeriod": "1m"}, **{PREVIOUS_PERIOD_ANNOTATION: ""})
    assert with_short_period(broken, IMAGE) == provider(FAST, **{PREVIOUS_PERIOD_ANNOTATION: "5m"})
    assert with_previous_period(broken, IMAGE) == provider(SLOW)


def test_provider_without_a_spec_gets_one():
    assert with_short_period({"kind": "CoreProvider", "metadata": {}}, IMAGE)["spec"] == {
        "manager": {"syncPeriod": "1m"}
    }


@pytest.mark.thorough
def test_install_changes_the_provider_of_turtles(install, cluster):
    version = "turtles-capi.cattle.io/v1alpha1"
    served = {"groupVersion": version, "version": "v1alpha1"}
    group = {"apiVersion": "v1", "kind": "APIGroup", "versions": [served], "preferredVersion": served}
    resources = [{"name": "capiproviders", "kind": "CAPIProvider", "namespaced": True}]
    cluster.replies["/apis/turtles-capi.cattle.io"] = 200, group
    cluster.replies[f"/apis/{version}"] = 200, {"apiVersion": "v1", "kind": "APIResourceList", "resources": resources}
    core = cluster.the("Deployment", "capi-controller-manager")
    core["spec"]["template"]["spec"]["containers"][0]["args"] = []
    core["metadata"]["ownerReferences"] = [{"apiVersion": version, "kind": "CAPIProvider", "name": "cluster-api"}]
    assert "Set the sync period of CAPIProvider programs/cluster-api" in install("--no-apply").stderr

"""An operator's pod that is gone while its claim remains is no scale-down."""

import pytest

from tests.support.applications import NEW, OLD, OTHER, app, baseline, compare, down, finished, losses, terminating, up

WEB = ["shop/web"]


def using(state, *claims):
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims]
    return state | {"spec": state["spec"] | {"volumes": volumes}}


def claim(name, namespace="shop"):
    return {"kind": "PersistentVolumeClaim", "metadata": {"namespace": namespace, "name": name}}


A, B = claim("a"), claim("b")
EVICTED, SIBLING = using(up(OLD), "a"), using(up(OTHER), "b")
CASES = {
    "stays away": ([SIBLING], [A, B], WEB),
    "no pod is left": ([], [A, B], WEB),
    "has only ended": ([SIBLING, using(finished(OLD), "a")], [A, B], WEB),
    "is still terminating": ([SIBLING, terminating(EVICTED)], [A, B], WEB),
    "is back": ([SIBLING, using(up(NEW), "a")], [A, B], []),
    "is back with another claim": ([SIBLING, using(up(NEW), "c")], [A, B, claim("c")], []),
    "has gone with its claim": ([SIBLING], [B, claim("a", "lab")], []),
    "its claim is being deleted": ([SIBLING], [terminating(A), B], []),
    "a scale-down has kept the claim of another": ([using(up(NEW), "a")], [A, B], []),
}


@pytest.mark.parametrize("kind", ["Cluster", "StrimziPodSet"])
@pytest.mark.parametrize("case", CASES)
def test_evicted_pod_is_owed_while_its_claim_remains(kind, case):
    pods, claims, expected = CASES[case]
    assert losses(app(kind, EVICTED, SIBLING), app(kind, *pods) + claims) == expected


def test_hold_names_the_claim_and_the_owner_and_can_be_waived():
    before, after = app("Cluster", EVICTED, SIBLING), [*app("Cluster", SIBLING), A, B]
    (regression,) = compare(before, after)
    assert "claim shop/a" in regression.text
    assert regression.remedies[0].commands == ("kubectl -n shop describe cluster.postgresql.cnpg.io web",)
    assert losses(before, after, waivers=("workload/shop/web",)) == []


@pytest.mark.parametrize(("claims", "expected"), [(["b"], []), (["b", "c"], WEB)])
def test_shared_claim_neither_holds_nor_hides_a_pods_own(claims, expected):
    before = app("Rollout", using(up(OLD), *claims), SIBLING)
    assert losses(before, [*app("Rollout", SIBLING), B, claim("c")]) == expected


@pytest.mark.parametrize(
    ("kind", "state", "expected"), [("Cluster", up(NEW), []), ("Cluster", down(NEW), WEB), ("Job", up(NEW), WEB)]
)
def test_only_a_working_server_takes_over_a_claim(kind, state, expected):
    assert losses(app("Cluster", EVICTED), [*app(kind, using(state, "a"), name="store"), A]) == expected


def test_claim_of_an_owners_task_is_not_recorded():
    task = using(up(OLD), "scratch")
    task["spec"]["restartPolicy"] = "Never"
    assert baseline(app("Cluster", EVICTED, task)).workloads[0].claim_names == ("a",)


def test_statefulset_that_is_scaled_down_may_keep_its_claim():
    assert losses(app("StatefulSet", EVICTED, SIBLING), [*app("StatefulSet", SIBLING), A, B]) == []


def test_stored_claims_are_limited():
    (workload,) = baseline(app("Cluster", using(up(OLD), *"abcdefghijkl"))).workloads
    assert len(workload.claim_names) == 10

"""The node test's objects. `tests/system/cluster/test_connect.py` has a real API server admit them."""

from guards.shared.node_test import POD_TESTS
from workflows.manifests.node_test import objects, program
from workflows.site.sections.preconditions import NODE_TEST_IMAGE

SYSTEM_CRITICAL = 2_000_000_000
"""From this priority on, the kubelet evicts other pods to admit one, whatever its `preemptionPolicy`."""


def built(kind):
    return [each for each in objects.build_node_test(NODE_TEST_IMAGE) if each["kind"] == kind]


def templates():
    return [each["spec"]["template"] for each in built("DaemonSet")]


def selected(labels):
    """Return the tests that the pods with these labels make."""
    pods = [each["spec"] for each in templates() if labels.items() <= each["metadata"]["labels"].items()]
    return [test for pod in pods for test in pod["containers"][0]["args"]]


def test_each_test_is_made_once_and_with_the_name_servers_that_it_is_about():
    assert tuple(selected({})) == POD_TESTS
    policies = {
        test: each["spec"]["dnsPolicy"] for each in templates() for test in selected(each["metadata"]["labels"])
    }
    assert (policies["dns"], policies["resolver"]) == ("ClusterFirst", "Default")


def test_service_lists_each_family_of_only_the_pods_that_answer():
    (service,) = built("Service")
    assert selected(service["spec"]["selector"]) == ["peers", "api", "dns"]
    assert service["spec"]["ipFamilyPolicy"] == "PreferDualStack"


def test_no_pod_preempts_another():
    (priority,) = built("PriorityClass")
    assert {each["spec"]["priorityClassName"] for each in templates()} == {priority["metadata"]["name"]}
    assert (priority["preemptionPolicy"], priority.get("globalDefault")) == ("Never", None)
    assert 0 < priority["value"] < SYSTEM_CRITICAL


def test_policy_lets_every_pod_out_and_only_peers_in():
    policy = built("NetworkPolicy")[0]["spec"]
    assert (policy["podSelector"], policy["policyTypes"], policy["egress"]) == ({}, ["Ingress", "Egress"], [{}])
    ((source,), ports) = policy["ingress"][0]["from"], policy["ingress"][0]["ports"]
    assert "peers" in selected(source["podSelector"]["matchLabels"])
    assert ports == [{"protocol": "TCP", "port": program.PORT}]


def test_default_image_is_not_on_docker_hub():
    registry = NODE_TEST_IMAGE.partition("/")[0]
    assert "." in registry
    assert not registry.endswith("docker.io")


def test_another_program_replaces_all_pods(tmp_path, monkeypatch):
    before = built("DaemonSet")
    assert all(objects.is_current(each, NODE_TEST_IMAGE) for each in before)
    (tmp_path / "program.py").write_text("print()")
    monkeypatch.setattr(objects, "files", lambda _: tmp_path)
    assert not any(each["spec"]["template"] in templates() for each in before)
    assert not any(objects.is_current(each, NODE_TEST_IMAGE) for each in before)

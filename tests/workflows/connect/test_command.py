"""Tests of `connect` against fake API servers. Every run is searched for tokens, with tracebacks on."""

import json
from contextlib import closing
from urllib.parse import parse_qs, urlsplit

import pytest
import yaml

from guards.exits import Exit
from guards.shared.workload_access import KUBECONFIGS_SECRET
from tests.support.checks.sources import b64
from tests.support.connect.clusters import ISSUED, Api, item, machine_and_node, registered
from tests.support.connect.sites import EXEC, SCALE, check, cluster, hook, hooks, site
from tests.workflows.connect.conftest import World
from workflows import Hook, RunError, Site, connect_cluster, export
from workflows.connect.objects import ACCOUNT_KINDS, RBAC

pytestmark = pytest.mark.thorough

KEY, MARK, HOOK = "default.homelab", "default.homelab_connected", "capi-rollout-hook-before-machine-drain"


def stored(world: World, secret: str = KUBECONFIGS_SECRET) -> tuple[str, str]:
    """Return the server and the token of a stored kubeconfig."""
    found = yaml.safe_load(world.management.stored()[secret][KEY])
    return found["clusters"][0]["cluster"]["server"], found["users"][0]["user"]["token"]


def keys(world: World) -> dict[str, list[str]]:
    return {name: sorted(data) for name, data in world.management.stored().items()}


def hand_made(**data: bytes) -> dict[str, object]:
    return item(
        "v1", "Secret", f"argo/{KUBECONFIGS_SECRET}", data={f"default.{key}": b64(each) for key, each in data.items()}
    )


def test_connect_stores_a_kubeconfig_for_each_account_and_a_repeat_writes_nothing(world: World) -> None:
    world.configure(hooks=hooks(SCALE))
    result = json.loads(world.connect("-o", "json").stdout)
    assert keys(world) == {KUBECONFIGS_SECRET: [KEY, MARK], HOOK: [KEY]}
    assert stored(world) == (world.workload.url, f"{ISSUED}capi-rollout-reader")
    assert stored(world, HOOK) == (world.workload.url, f"{ISSUED}{HOOK}")
    assert result["accounts"][1]["rights"] == ["get, patch deployments/scale.apps in shop"]
    assert len(result["changes"]) == len(written := world.writes)
    assert world.connect().stdout.endswith("; nothing was changed\n")
    assert world.writes == written


def test_rights_and_accounts_that_are_no_longer_needed_are_removed(world: World) -> None:
    world.connect()
    least = set(world.workload.all(*ACCOUNT_KINDS))
    world.configure(hooks=hooks(SCALE), checks=[check("Node"), check("Pod", namespace="shop")])
    world.connect()
    world.configure(checks=[check("Namespace")])
    world.connect()
    assert [rule["resources"] for rule in world.workload.all("ClusterRole").popitem()[1]["rules"]] == [["namespaces"]]
    world.configure()
    world.connect()
    assert (set(world.workload.all(*ACCOUNT_KINDS)), keys(world)) == (least, {KUBECONFIGS_SECRET: [KEY, MARK]})


def test_edits_of_its_own_objects_are_reverted(world: World) -> None:
    world.configure(checks=[check("Node")])
    world.connect()
    role, binding = (world.workload.all(kind).popitem()[1] for kind in ("ClusterRole", "RoleBinding"))
    role["rules"].append({"apiGroups": [""], "resources": ["secrets"], "verbs": ["get"]})
    binding["roleRef"] = {"apiGroup": RBAC, "kind": "ClusterRole", "name": "view"}
    world.workload.writes.clear()
    world.connect()
    name = "rolebindings/kube-node-lease/capi-rollout-reader"
    assert world.workload.writes == ["PUT clusterroles/capi-rollout-reader", f"DELETE {name}", f"POST {name}"]


def test_undo_removes_only_this_clusters_part_even_if_the_config_file_no_longer_lists_it(world: World) -> None:
    world.management.put(hand_made(lab=b"theirs"))
    world.configure(hooks=hooks(SCALE))
    world.connect()
    world.configure(clusters=[cluster("lab")])
    world.connect("--undo", "--cluster", "default/homelab")
    assert (world.workload.all(*ACCOUNT_KINDS), world.management.stored()) == (
        {},
        {KUBECONFIGS_SECRET: {"default.lab": b"theirs"}},
    )


def test_kubeconfigs_of_a_cluster_that_is_gone_can_be_removed(world: World) -> None:
    world.connect()
    world.workload.close()
    code, error = world.refused("--undo")
    assert code == Exit.UNREACHABLE
    assert error.endswith("\nOr if the cluster is gone, add --store-only")
    world.connect("--undo", "--store-only")
    assert keys(world) == {}


def test_hand_made_kubeconfig_is_replaced_only_if_agreed_and_is_never_undone(world: World) -> None:
    world.management.put(hand_made(homelab=b"mine"))
    world.connect("--undo")
    assert world.refused()[0] == Exit.USAGE
    assert world.management.stored() == {KUBECONFIGS_SECRET: {KEY: b"mine"}}
    assert f"key {KEY} of Secret argo/{KUBECONFIGS_SECRET} was not written by connect" in world.connect("--yes").stderr
    assert keys(world) == {KUBECONFIGS_SECRET: [KEY, MARK]}


def test_secret_that_a_controller_owns_is_changed_only_if_agreed(world: World) -> None:
    secret = hand_made(lab=b"theirs")
    secret["metadata"]["ownerReferences"] = [{"kind": "SealedSecret", "name": "all"}]
    world.management.put(secret)
    assert world.refused()[0] == Exit.USAGE
    assert "belongs to SealedSecret all" in world.connect("--yes").stderr


def test_objects_that_connect_did_not_create_are_left_alone_even_with_yes(world: World) -> None:
    world.workload.put(item("v1", "ServiceAccount", "kube-system/capi-rollout-reader"))
    code, error = world.refused("--yes")
    assert code == Exit.REFUSED
    assert "did not create ServiceAccount kube-system/capi-rollout-reader" in error


def test_right_that_amounts_to_admin_is_asked_for_once(world: World) -> None:
    world.configure(hooks=hooks(SCALE))
    world.connect()
    world.configure(hooks=hooks(SCALE, EXEC))
    code, error = world.refused()
    assert code == Exit.USAGE
    assert error.endswith("rerun with --yes")
    assert f"{HOOK} may create pods/exec in shop. That amounts to admin" in world.connect("--yes").stderr
    assert "amounts to admin" not in world.connect().stderr


@pytest.mark.parametrize(("answer", "code"), [("y\n", 0), ("\n", Exit.REFUSED)])
def test_on_a_terminal_the_question_defaults_to_no(
    world: World, monkeypatch: pytest.MonkeyPatch, answer: str, code: int
) -> None:
    monkeypatch.setattr("workflows.terminal.confirm.is_interactive", lambda: True)
    world.configure(hooks=hooks(EXEC))
    assert world.run("connect", answer=answer).exit_code == code
    assert bool(world.writes) == (code == 0)


def test_printed_objects_serve_for_store_only_and_outlast_undo(world: World) -> None:
    world.configure(hooks=hooks(EXEC))
    printed = world.connect("--print")
    assert world.management.connections == []
    assert "amounts to admin" in printed.stderr
    assert "apply what the same command prints" in world.refused("--store-only")[1]
    *most, last = yaml.safe_load_all(printed.stdout)
    world.workload.put(*most)
    assert f"{HOOK} may not create pods/exec in shop" in world.refused("--store-only")[1]
    world.workload.put(last)
    assert "pass --store-only" in world.refused("--yes")[1]
    world.connect("--store-only")
    assert keys(world) == {KUBECONFIGS_SECRET: [KEY, MARK], HOOK: [KEY]}
    assert "remove them where they come from" in world.connect("--undo").stderr
    assert (keys(world), world.workload.writes) == ({}, [])


@pytest.mark.parametrize("changed", [{"annotations": {"cluster.x-k8s.io/machine": "lab-9q4zt"}}, {"name": "host-2"}])
def test_access_to_another_cluster_is_refused(world: World, changed: dict[str, object]) -> None:
    with closing(Api("kube-node-lease")) as other:
        node = machine_and_node("homelab", "homelab-x7k2p")[1]
        other.put(node | {"metadata": node["metadata"] | changed})
        (world.folder / "other").write_bytes(other.kubeconfig())
        for undo in ((), ("--undo",)):
            code, error = world.refused("--workload-kubeconfig", "other", *undo)
            assert code == Exit.REFUSED
            assert f"{other.url} is not cluster default/homelab" in error
        assert other.writes == []


def test_all_nodes_are_listed_only_if_the_first_machines_node_is_no_proof(world: World) -> None:
    def node_selectors() -> list[list[str]]:
        world.workload.seen.clear()
        world.connect("--undo")
        urls = [urlsplit(request.path) for request in world.workload.seen]
        return [parse_qs(url.query).get("fieldSelector", []) for url in urls if url.path == "/api/v1/nodes"]

    assert node_selectors() == [["metadata.name=host-1"]]
    without_node = machine_and_node("homelab", "homelab-a2b4c")[0] | {"status": {"nodeRef": {"name": "gone"}}}
    world.management.put(without_node)
    assert node_selectors() == [["metadata.name=gone"], []]


def test_without_cluster_apis_secret_the_operator_names_a_kubeconfig(world: World) -> None:
    del world.management.objects["", "secrets", "default", "homelab-kubeconfig"]
    assert "Next: pass --workload-context NAME or --workload-kubeconfig FILE" in world.refused()[1]
    assert "--workload-kubeconfig typo: no such file" in world.refused("--workload-kubeconfig", "typo")[1]
    world.connect("--workload-kubeconfig", "workload")


def test_cluster_apis_kubeconfig_may_not_run_a_program(world: World) -> None:
    plugin = world.workload.kubeconfig(user={"exec": {"command": "false"}})
    world.management.put(*registered("homelab", world.workload.url, plugin))
    assert "uses exec" in world.refused()[1]


def test_self_managed_cluster_needs_no_other_access(world: World) -> None:
    own = world.management
    own.put(*registered("homelab", own.url, b"unused"), machine_and_node("homelab", "homelab-x7k2p")[1])
    own.put(item("v1", "Namespace", "kube-node-lease"))
    world.connect()
    assert (stored(world)[0], world.workload.connections) == (own.url, [])
    assert world.connect().stdout.endswith("nothing was changed\n")
    world.connect("--undo")
    assert list(own.all(*ACCOUNT_KINDS)) == ["Secret/default/homelab-kubeconfig"]


@pytest.mark.deep
@pytest.mark.parametrize(
    ("keys", "where"),
    [
        ({"checks": [check("Pod", namespace="new")]}, "cluster default/homelab"),
        ({"argo": {"namespace": "new"}}, "the m"),
    ],
)
def test_missing_namespace_is_named_before_anything_is_written(world: World, keys: dict, where: str) -> None:
    world.configure(**keys)
    code, error = world.refused()
    assert code == Exit.REFUSED
    assert f"Namespace new does not exist in {where}" in error


@pytest.mark.deep
def test_address_that_only_pods_reach_is_stored_with_a_warning_and_is_remembered(world: World) -> None:
    with closing(Api()) as silent:
        silent.on_connection = lambda _: None
        assert f"{silent.url} does not answer this machine" in world.connect("--server", silent.url).stderr
        world.connect()
        assert stored(world)[0] == silent.url
        world.workload.refusals["GET", "leases"] = 403
        assert world.refused()[0] == Exit.FORBIDDEN


def test_address_with_another_certificate_or_of_another_cluster_is_not_stored(world: World) -> None:
    world.connect()
    assert "its certificate" in world.refused("--server", world.workload.url.replace("127.0.0.1", "localhost"))[1]
    assert "is not accepted by" in world.refused("--server", world.management.url)[1]
    assert world.refused("--server", "http://127.0.0.1:1")[0] == Exit.USAGE


@pytest.mark.deep
def test_token_that_the_cluster_no_longer_accepts_is_renewed_by_the_printed_steps(world: World) -> None:
    world.connect()
    place = "", "secrets", "kube-system", "capi-rollout-reader"
    world.workload.objects[place]["data"]["token"] = b64(b"signed-by-an-earlier-key")
    assert "delete Secret kube-system/capi-rollout-reader and repeat the command" in world.refused()[1]
    del world.workload.objects[place]
    world.connect()
    assert stored(world)[1] == f"{ISSUED}capi-rollout-reader"


def test_cluster_is_not_marked_unless_the_account_can_list_the_node_leases(world: World) -> None:
    world.workload.refusals["GET", "leases"] = 403
    assert (world.run("connect").exit_code, keys(world)) == (Exit.FORBIDDEN, {})


def test_reader_that_a_further_binding_makes_powerful_is_not_stored(world: World) -> None:
    rules = [{"apiGroups": [""], "resources": ["secrets"], "verbs": ["list"]}]
    binding = {"roleRef": {"kind": "ClusterRole", "name": "more"}, "subjects": [{"name": "capi-rollout-reader"}]}
    world.workload.put(item(f"{RBAC}/v1", "ClusterRole", "more", rules=rules))
    world.workload.put(item(f"{RBAC}/v1", "ClusterRoleBinding", "more", **binding))
    assert "is not read-only" in world.run("connect").stderr
    assert keys(world) == {}


@pytest.mark.deep
def test_token_that_is_never_issued_names_the_controller_manager(world: World) -> None:
    world.workload.issues_tokens = False
    result = world.run("connect")
    assert result.exit_code == Exit.TIMED_OUT
    assert "kube-controller-manager" in result.stderr


@pytest.mark.parametrize("code", [403, 422, 500])
def test_refusal_that_quotes_the_secret_is_not_shown_and_a_repeat_finishes(world: World, code: int) -> None:
    world.management.refusals["POST", "secrets"] = code
    said = world.run("connect").stderr
    assert f"cannot create Secret argo/{KUBECONFIGS_SECRET}: HTTP {code}\nNext:" in said
    assert "denied" not in said
    world.management.refusals.clear()
    assert len(json.loads(world.connect("-o", "json").stdout)["changes"]) == 1


def test_cluster_must_be_in_the_config_file_and_print_excludes_the_other_modes(world: World) -> None:
    assert "homelb is not in the config file" in world.refused("--cluster", "homelb")[1]
    assert world.refused("--print", "--undo")[0] == Exit.USAGE
    world.configure(clusters=[cluster(), cluster("lab")])
    assert world.refused()[1].endswith("Next: add --cluster homelab")


@pytest.mark.deep
def test_flags_of_the_command_that_a_held_run_prints_are_accepted(world: World) -> None:
    world.management.put(item("v1", "Namespace", "runs"))
    world.connect("--cluster", "homelab", "--cluster-namespace", "default", "-n", "runs")
    assert f"Secret/runs/{KUBECONFIGS_SECRET}" in world.management.all("Secret")


def test_python_api_connects_the_hooks_of_a_program_and_needs_yes_for_admin(world: World) -> None:
    own = site().with_hooks(before_machine=[Hook.model_validate(hook(EXEC))])
    with pytest.raises(RunError, match=r"amounts to admin.*pass yes=True"):
        connect_cluster(own, kubeconfig="management")
    assert world.writes == []
    assert connect_cluster(own, kubeconfig="management", yes=True)[0].startswith("warning: ")
    assert keys(world) == {KUBECONFIGS_SECRET: [KEY, MARK], HOOK: [KEY], "capi-rollout-drain": [KEY]}
    assert connect_cluster(own, kubeconfig="management") == []


def test_account_of_a_hook_that_a_program_has_exported_is_removed_only_after_asking(world: World) -> None:
    added = Hook(name="drain", container={"image": "a:1", "command": ["a"]}, workload_rules=[SCALE])
    program = Site.load("rollout.yaml").with_hooks(before_machine=[added])
    export(program, ".")
    connect_cluster(program, kubeconfig=str(world.folder / "management"))
    assert world.refused()[0] == Exit.USAGE
    assert HOOK in keys(world)
    assert f"{HOOK} would be removed" in world.connect("--yes").stderr
    assert HOOK not in keys(world)

"""Edits that the recording lacks: those of several fields or objects, and those that do less than was meant."""

import json
from copy import deepcopy

import pytest
import yaml

from guards.core.verdict import Level
from guards.shared.naming import SKIP_CHECKS
from tests.support.plan.recorded import objects
from tests.support.plan.removals import compare
from tests.support.verify.trees import CLUSTER
from workflows.gitops.edits.values import with_value

pytestmark = pytest.mark.thorough

CONFIG = ("spec", "kubeadmConfigSpec")
ARGUMENTS = (*CONFIG, "clusterConfiguration", "apiServer", "extraArgs")
WORKER = ("spec", "template", "spec")


def lab(version="v1beta2"):
    text = json.dumps(objects(f"kubeadm-{version}-bare")).replace(f"kubeadm-{version}-bare", "lab")
    found = {each["kind"]: each for each in json.loads(text) if each["metadata"]["name"] != "one"}
    for kind, wave in (("KubeadmConfigTemplate", "-2"), ("MachineDeployment", "-1")):
        found[kind]["metadata"]["annotations"] = {"argocd.argoproj.io/sync-wave": wave}
    return found


def edit(tree, kind, path, value):
    return tree | {kind: with_value(tree[kind], path, value)}


def plan(folder, before, after):
    return compare(folder, *({"all.yaml": yaml.safe_dump_all(each.values())} for each in (before, after)))


def said(found, level=Level.WARNING):
    return [(each.rule, each.cause.split("  ", 1)[-1]) for each in found.notices if each.level is level]


def rules(found, level=Level.WARNING):
    return [rule for rule, _ in said(found, level)]


def replaced(found):
    return {each.pool.kind for changes in found.rollouts_by_cluster.values() for each in changes}


@pytest.mark.parametrize(("names", "expected"), [("ab", set()), ("ba", {"KubeadmControlPlane"})])
def test_migration_replaces_the_control_plane_only_if_the_arguments_are_not_in_alphabetical_order(
    names, expected, tmp_path
):
    before = edit(lab("v1beta1"), "KubeadmControlPlane", ARGUMENTS, {"b": "1", "a": "1"})
    after = edit(lab(), "KubeadmControlPlane", ARGUMENTS, [{"name": each, "value": "1"} for each in names])
    found = plan(tmp_path, before, after)
    assert replaced(found) == expected
    assert all(
        "sort them by name" in why for changes in found.rollouts_by_cluster.values() for why in changes[0].reasons
    )
    assert not any(found.unevaluated_by_cluster.values())
    assert said(found, Level.ERROR) == []


@pytest.mark.parametrize(("value", "expected"), [("1", []), ("2", ["immutable"])])
def test_migrated_template_needs_a_new_name_only_if_a_value_changes(value, expected, tmp_path):
    path = (*WORKER, *ARGUMENTS[1:])
    before = edit(lab("v1beta1"), "KubeadmControlPlaneTemplate", path, {"a": "1"})
    after = edit(lab(), "KubeadmControlPlaneTemplate", path, [{"name": "a", "value": value}])
    assert rules(plan(tmp_path, before, after), Level.ERROR) == expected


@pytest.mark.parametrize(("spec", "level"), [({"disk": {"size": 1}}, Level.WARNING), ({"size": 2}, Level.ERROR)])
def test_machine_template_in_another_api_version_is_an_error_only_if_a_field_of_both_differs(spec, level, tmp_path):
    before = edit(lab(), "DevMachineTemplate", WORKER, {"size": 1})
    after = edit(before, "DevMachineTemplate", WORKER, spec)
    after = edit(after, "DevMachineTemplate", ("apiVersion",), "infrastructure.cluster.x-k8s.io/v1")
    (found,) = plan(tmp_path, before, after).notices
    assert found.rule == "immutable"
    assert found.level == level
    assert ("new name" in found.cause) == (level is Level.ERROR)


@pytest.mark.parametrize(
    ("kind", "path", "value", "problem"),
    [
        ("KubeadmControlPlane", ARGUMENTS, {"hidden": "hidden"}, "must be a list"),
        ("MachineDeployment", (*WORKER, "nodeDrainTimeoutSeconds"), 600, "belongs below deletion"),
        ("MachineDeployment", (*WORKER, "nodeDrainTimeout"), "10m", "belongs to another API version"),
        ("KubeadmControlPlane", (*CONFIG, "files"), [{"path": "/a", "permissions": 420}], "must be a string"),
        ("KubeadmControlPlane", (*CONFIG, "files"), [{"path": "/hidden"}] * 2, "the same path"),
        ("KubeadmControlPlane", ("spec", "replicas"), 4, "odd"),
        ("KubeadmControlPlane", (*CONFIG, "postKubeadmComands"), ["hidden"], "postKubeadmCommands"),
        ("KubeadmControlPlane", ("spec", "rollout", "strategy", "rollingUpdate"), {"maxsurge": 0}, "maxSurge"),
        ("KubeadmControlPlane", (*CONFIG, "clusterConfiguration", "dns", "imageTag"), "latest", "CoreDNS"),
        ("KubeadmControlPlane", ("spec", "machineTemplate", "metadata", "labels"), {"os": "hidden 24.04"}, "label"),
        ("KubeadmControlPlane", ("spec", "machineNaming", "template"), "hidden_{{ .random }}", "valid name"),
        (
            "KubeadmControlPlane",
            (*CONFIG, "diskSetup", "partitions"),
            [{"device": "a", "diskLayout": [{"percentage": 60}] * 2}],
            "100%",
        ),
        ("MachineDeployment", (*WORKER, "version"), "v1.35", "vX.Y.Z"),
        ("MachineDeployment", ("spec", "template", "metadata", "labels"), {"a/b/c": ""}, "label"),
        ("MachineDeployment", ("metadata", "annotations", SKIP_CHECKS), "all", "All"),
        ("KubeadmConfigTemplate", (*WORKER, "preKubeadmCommands"), [{"echo hidden": "b"}], "must be a string"),
    ],
)
def test_field_that_the_api_server_rejects_is_an_error_that_quotes_no_value(kind, path, value, problem, tmp_path):
    errors = said(plan(tmp_path, lab(), edit(lab(), kind, path, value)), Level.ERROR)
    ((rule, text),) = (error for error in errors if error[0] != "max-surge")  # a misspelt maxSurge leaves the default
    assert rule == "malformed"
    assert problem in text
    assert "hidden" not in text


@pytest.mark.parametrize("fields", [{"ofTomorrow": 1}, {"files": None}])
def test_field_that_a_later_release_or_a_client_side_apply_may_admit_is_a_warning(fields, tmp_path):
    after = lab()
    after["KubeadmControlPlane"]["spec"]["kubeadmConfigSpec"] |= fields
    found = plan(tmp_path, lab(), after)
    assert rules(found) == ["malformed"]
    assert any(found.unevaluated_by_cluster.values())
    assert said(found, Level.ERROR) == []


@pytest.mark.deep
def test_variable_and_earlier_mistake_are_not_held_against_a_commit(tmp_path):
    before = edit(lab(), "MachineDeployment", (*WORKER, "ofTomorrow"), 1)
    found = plan(tmp_path, before, edit(before, "MachineDeployment", (*WORKER, "minReadySeconds"), "${WAIT}"))
    assert (rules(found), rules(found, Level.ERROR)) == (["unread"], [])


@pytest.mark.parametrize(
    ("kind", "path", "value"),
    [
        ("MachineDeployment", ("spec", "paused"), True),
        ("Cluster", ("spec", "paused"), True),
        ("MachineDeployment", ("spec", "rollout", "strategy", "type"), "OnDelete"),
        ("KubeadmControlPlane", ("metadata", "annotations"), {"cluster.x-k8s.io/paused": ""}),
    ],
)
def test_end_of_a_pause_may_start_a_pending_rollout(kind, path, value, tmp_path):
    assert any(plan(tmp_path, edit(lab(), kind, path, value), lab()).unevaluated_by_cluster.values())


def test_changed_argument_is_named_and_its_value_is_not(tmp_path):
    before, after = (
        edit(lab("v1beta1"), "KubeadmControlPlane", ARGUMENTS, {"b": each, "a": "1"}) for each in ("1", "hidden")
    )
    ((change,),) = plan(tmp_path, before, after).rollouts_by_cluster.values()
    assert change.reasons == ("kubeadmConfigSpec.clusterConfiguration.apiServer.extraArgs.b",)


@pytest.mark.deep
def test_migrated_template_with_unsorted_arguments_needs_sorting_and_no_new_name(tmp_path):
    path = (*WORKER, *ARGUMENTS[1:])
    before = edit(lab("v1beta1"), "KubeadmControlPlaneTemplate", path, {"b": "", "a": ""})
    after = edit(lab(), "KubeadmControlPlaneTemplate", path, [{"name": each, "value": ""} for each in "ba"])
    ((rule, text),) = said(plan(tmp_path, before, after), Level.ERROR)
    assert rule == "immutable"
    assert "sort them by name" in text
    assert "new name" not in text


def test_remediation_mark_in_a_template_may_replace_every_machine(tmp_path):
    path = ("spec", "template", "metadata", "annotations", "cluster.x-k8s.io/remediate-machine")
    assert any(plan(tmp_path, lab(), edit(lab(), "MachineDeployment", path, "")).unevaluated_by_cluster.values())


@pytest.mark.deep
def test_upgrade_of_a_paused_pool_says_that_it_waits(tmp_path):
    before = edit(lab(), "MachineDeployment", ("spec", "paused"), True)
    found = plan(tmp_path, before, edit(before, "MachineDeployment", (*WORKER, "failureDomain"), "a"))
    assert (replaced(found), rules(found)) == ({"MachineDeployment"}, ["no-effect"])


@pytest.mark.deep
def test_another_order_of_the_arguments_in_a_template_is_no_reason_to_advise_a_new_name(tmp_path):
    path = (*WORKER, "joinConfiguration", "nodeRegistration", "kubeletExtraArgs")
    before, after = (
        edit(lab(), "KubeadmConfigTemplate", path, [{"name": n, "value": ""} for n in each]) for each in ("ab", "ba")
    )
    assert plan(tmp_path, before, after).notices == ()


@pytest.mark.parametrize(("old", "new", "rolls"), [("{a: 1}", "{a: 1.0}", False), ("{a: 1, b: null}", "{a: 1}", True)])
def test_value_of_a_talos_patch_is_compared_as_json(old, new, rolls, tmp_path):
    field = "generateType: controlplane,"
    texts = (
        CLUSTER.replace(field, f"{field} configPatches: [{{op: add, path: /a, value: {each}}}],") for each in (old, new)
    )
    assert bool(compare(tmp_path, *({"all.yaml": each} for each in texts)).rollouts_by_cluster) is rolls


@pytest.mark.deep
def test_removing_rollout_after_replaces_nothing(tmp_path):
    found = plan(
        tmp_path, edit(lab(), "MachineDeployment", ("spec", "rollout", "after"), "2026-01-01T00:00:00Z"), lab()
    )
    assert (replaced(found), found.notices) == (set(), ())


def test_empty_list_in_a_talos_control_plane_is_an_error(tmp_path):
    after = CLUSTER.replace("generateType: controlplane,", "generateType: controlplane, configPatches: [],")
    assert rules(compare(tmp_path, {"all.yaml": CLUSTER}, {"all.yaml": after}), Level.ERROR) == ["talos-patch"]


@pytest.mark.deep
@pytest.mark.parametrize(
    ("kind", "path", "value"),
    [
        ("KubeadmConfigTemplate", (*WORKER, "postKubeadmCommands"), ["sysctl --system"]),
        ("KubeadmControlPlane", (*CONFIG, "initConfiguration", "skipPhases"), ["addon/kube-proxy"]),
        ("Secret", ("stringData", "a"), "hidden"),
        ("Environment", ("spec", "kernel", "url"), "new"),
        ("ServerClass", ("spec", "strategicPatches"), ["machine: {}"]),
    ],
)
def test_change_that_reaches_no_existing_machine_gets_one_line_unless_the_machines_go_anyway(
    kind, path, value, tmp_path
):
    before = edit(
        lab(),
        "KubeadmConfigTemplate",
        (*WORKER, "files"),
        [{"path": "/a", "contentFrom": {"secret": {"name": "s", "key": "a"}}}],
    )
    before = edit(before, "DevMachineTemplate", (*WORKER, "serverClassRef", "name"), "s")
    before["Secret"] = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}}
    for each, name in (("ServerClass", "s"), ("Environment", "default")):
        before[each] = {"apiVersion": "metal.sidero.dev/v1alpha2", "kind": each, "metadata": {"name": name}}
    after = edit(before, kind, path, value)
    found = plan(tmp_path / "alone", before, after)
    ((rule, text),) = said(found)
    assert (rule, text.split()[0], replaced(found)) == ("no-effect", kind, set())
    assert "hidden" not in text
    after = edit(
        edit(after, "MachineDeployment", (*WORKER, "version"), "v1.35.1"),
        "KubeadmControlPlane",
        ("spec", "version"),
        "v1.35.1",
    )
    assert "no-effect" not in rules(plan(tmp_path / "upgraded", before, after))


@pytest.mark.parametrize(
    ("changed", "referred", "expected"),
    [(False, True, "same content"), (True, False, "no pool refers"), (True, True, "")],
)
def test_new_template_gets_one_line_if_its_content_or_the_reference_was_forgotten(
    changed, referred, expected, tmp_path
):
    after = lab() | {"copy": deepcopy(lab()["DevMachineTemplate"])}
    after["copy"]["metadata"]["name"] = "new"
    after["copy"]["spec"]["template"]["spec"] |= {"image": "new"} if changed else {}
    if referred:
        after = edit(after, "MachineDeployment", (*WORKER, "infrastructureRef", "name"), "new")
    found = said(plan(tmp_path, lab(), after))
    assert [(rule, expected in text) for rule, text in found] == ([("no-effect", True)] if expected else [])


@pytest.mark.deep
def test_advice_on_pools_that_share_a_patch_names_no_cluster_class(tmp_path):
    def files(version):
        tree = lab() | {"second": with_value(lab()["MachineDeployment"], ("metadata", "name"), "second")}
        patch = yaml.safe_dump([{"op": "replace", "path": "/spec/template/spec/version", "value": version}])
        kustomization = {
            "resources": ["all.yaml"],
            "patches": [{"target": {"kind": "MachineDeployment"}, "patch": patch}],
        }
        return {"all.yaml": yaml.safe_dump_all(tree.values()), "kustomization.yaml": yaml.safe_dump(kustomization)}

    found = dict(said(compare(tmp_path, files("v1.34.2"), files("v1.34.3")), Level.ERROR))
    text = found["parallel-deployments"]
    assert "ClusterClass" not in text
    assert "remove enforce: false" in text


@pytest.mark.parametrize(("tag", "level"), [("v1.11.3", None), ("v1.99.0", Level.WARNING), ("v1.10.0", Level.ERROR)])
def test_coredns_may_only_go_forward_to_a_version_that_the_provider_knows(tag, level, tmp_path):
    path = (*CONFIG, "clusterConfiguration", "dns", "imageTag")
    before = edit(lab(), "KubeadmControlPlane", path, "v1.11.1")
    found = plan(tmp_path, before, edit(before, "KubeadmControlPlane", path, tag))
    assert [each.level for each in found.notices if "imageTag" in each.cause] == ([level] if level else [])

"""A commit must not remove machines through their Namespace, a CRD, or the loss of their protection."""

from pathlib import Path

import pytest
import yaml

from tests.support.plan.enforced import SITE
from tests.support.plan.removals import deleted, outputs, without
from tests.support.verify.pruning import ARGO, FLUX
from tests.support.verify.trees import CLUSTER, REPOSITORY, application, committed, flux, loaded, report, written
from workflows.gitops.appliers.pruning import PruneOutcome, predict_pruning
from workflows.gitops.findings import VerifyFinding
from workflows.gitops.range_analysis import analyze_git_range
from workflows.gitops.rules.rule_sets import CHANGE_RULES
from workflows.manifests.admission import objects
from workflows.plan.document import of_files

Files = dict[str, str | None]
"""Text by path. None deletes the file."""

ERROR, WARNING, NOTHING = ["error"], ["warning"], []
NS, ALL, BY, GATE = "lab/namespace.yaml", "lab/all.yaml", "by.yaml", "gate/gate.yaml"
LAB = CLUSTER.replace("namespace: default", "namespace: lab")
OTHER = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: other, namespace: other}\n"
PRUNING = ",\n  prune: true"
AUTOMATED = "  syncPolicy:\n    automated:\n      prune: true\n"
CASCADING = ARGO.replace("argocd}", "argocd, finalizers: [resources-finalizer.argocd.argoproj.io/background]}")
BY_FLUX, BY_ARGO_CD = "kustomize.toolkit.fluxcd.io/prune: disabled", "argocd.argoproj.io/sync-options: "
SET = f"""apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata: {{name: clusters, namespace: argocd}}
spec:
  generators: [{{list: {{elements: [{{name: lab}}]}}}}]
  template:
    metadata: {{name: '{{{{name}}}}'}}
    spec: {{destination: {{}}, source: {{repoURL: {REPOSITORY}, path: '{{{{name}}}}'}}}}
"""


def namespace(name: str = "lab", annotations: str = "", labels: str = "") -> str:
    head = f"name: {name}, annotations: {{{annotations}}}, labels: {{{labels}}}"
    return f"apiVersion: v1\nkind: Namespace\nmetadata: {{{head}}}\n"


def marked(annotation: str) -> Files:
    return {NS: namespace(annotations=annotation.replace(": ", ": '") + "'")}


def gate(protect: object = "strict", file: str = "", leave_out: str = "\0") -> str:
    """Return the exported permit and policies of the cluster, or one of these files."""
    cluster = SITE.clusters[0].model_copy(update={"protect": protect, "namespace": "lab"})
    files = objects.build_gate_files(SITE.model_copy(update={"clusters": (cluster,)}))
    found = (each for name in ([file] if file else [objects.PERMITS_FILE, objects.POLICY_FILE]) for each in files[name])
    return yaml.safe_dump_all(each for each in found if leave_out not in each["metadata"]["name"])


BASE: Files = {BY: FLUX, ALL: LAB, NS: namespace(), "lab/other.yaml": OTHER}
PROTECTED: Files = {BY: FLUX + flux("gate", "./gate", PRUNING), GATE: gate(), "gate/other.yaml": OTHER}


def change(folder: Path, files: Files) -> dict[str, str]:
    for path in (path for path, text in files.items() if text is None):
        (folder / path).unlink(missing_ok=True)
    return {path: text for path, text in files.items() if text is not None}


def found(folder: Path, before: Files, after: Files) -> list[VerifyFinding]:
    was = loaded(folder, change(folder, BASE | before))
    now = loaded(folder, change(folder, after))
    return [each for rule in CHANGE_RULES for each in rule(now, was, "HEAD") if each.rule == "teardown"]


def levels(folder: Path, before: Files, after: Files) -> list[str]:
    return [str(each.severity) for each in found(folder, before, after)]


GONE: Files = {NS: None}
NAMESPACES: dict[str, tuple[Files, Files, list[str]]] = {
    "Flux": ({}, GONE, ERROR),
    "Argo CD": ({BY: ARGO}, GONE, ERROR),
    "applied from elsewhere": ({BY: None}, GONE, ERROR),
    "renamed with its cluster": ({}, {NS: namespace("new"), ALL: LAB.replace("space: lab", "space: new")}, ERROR),
    "with its cluster": ({}, {NS: None, ALL: None}, ERROR),
    "left out of its kustomization": (
        {"lab/kustomization.yaml": "resources: [all.yaml, namespace.yaml]"},
        {"lab/kustomization.yaml": "resources: [all.yaml]"},
        ERROR,
    ),
    "of another applier": (
        PROTECTED | {NS: None, "gate/namespace.yaml": namespace()},
        {"gate/namespace.yaml": None},
        ERROR,
    ),
    "moved to another applier": (PROTECTED, {NS: None, "gate/namespace.yaml": namespace()}, ERROR),
    "moved to another file": ({}, {NS: None, "lab/ns.yaml": namespace()}, NOTHING),
    "moved with its applier": ({BY: None, "a/by.yaml": FLUX}, {"a/by.yaml": None, "b/by.yaml": FLUX}, NOTHING),
    "moved between plain folders": ({BY: None}, {NS: None, "base/ns.yaml": namespace()}, NOTHING),
    "the applier's default": (
        {BY: application(more=AUTOMATED, destination="namespace: lab"), ALL: LAB.replace("namespace: lab", "")},
        GONE,
        ERROR,
    ),
    "beside objects without one": ({BY: None, ALL: LAB.replace("namespace: lab", "")}, GONE, ERROR),
    "known only from the gate": (PROTECTED | {ALL: None}, GONE, ERROR),
    "after the teardown": (PROTECTED | {ALL: None}, {NS: None, GATE: None}, NOTHING),
    "without machines": ({NS: namespace("other")}, GONE, NOTHING),
    "default, which is never deleted": ({NS: namespace("default"), ALL: CLUSTER}, GONE, NOTHING),
    "a namesake in a workload cluster": (
        {BY: FLUX + flux("apps", "./apps", f"{PRUNING}, kubeConfig: {{secretRef: {{name: lab}}}}")}
        | {"apps/namespace.yaml": namespace(), "apps/other.yaml": OTHER},
        {"apps/namespace.yaml": None},
        NOTHING,
    ),
    "in a build that breaks": ({"lab/kustomization.yaml": "resources: [all.yaml, namespace.yaml]"}, GONE, NOTHING),
    "Flux does not prune": ({BY: flux("lab", "./lab")}, GONE, NOTHING),
    "Flux stops pruning in the same commit": ({}, GONE | {BY: flux("lab", "./lab")}, ERROR),
    "Flux starts pruning in the same commit": ({BY: flux("lab", "./lab")}, GONE | {BY: FLUX}, ERROR),
    "annotated for Flux": (marked(BY_FLUX), GONE, NOTHING),
    "ignored by Flux": (marked("kustomize.toolkit.fluxcd.io/ssa: Ignore"), GONE, NOTHING),
    "labelled for Flux": ({NS: namespace(labels=BY_FLUX)}, GONE, NOTHING),
    "annotated for the other tool": (marked(f"{BY_ARGO_CD}Prune=false"), GONE, ERROR),
    "annotated, applied from elsewhere": (marked(BY_FLUX) | {BY: None}, GONE, NOTHING),
    "annotated for Argo CD": (marked(f"{BY_ARGO_CD}Validate=false,Prune=false") | {BY: ARGO}, GONE, NOTHING),
    "Argo CD asks first": (marked(f"{BY_ARGO_CD}Prune=confirm") | {BY: ARGO}, GONE, WARNING),
    "Argo CD prunes by hand": ({BY: application()}, GONE, WARNING),
    "Argo CD's automation is off": ({BY: f"{ARGO}      enabled: false\n"}, GONE, WARNING),
    "Kustomization deleted": ({}, {BY: None}, ERROR),
    "Kustomization renamed": ({}, {BY: flux("new", "./lab", PRUNING)}, ERROR),
    "Kustomization orphans": ({BY: flux("lab", "./lab", f"{PRUNING}, deletionPolicy: Orphan")}, {BY: None}, NOTHING),
    "Kustomization collects": ({BY: flux("lab", "./lab", ", deletionPolicy: Delete")}, {BY: None}, ERROR),
    "Kustomization was suspended": ({BY: flux("lab", "./lab", f"{PRUNING}, suspend: true")}, {BY: None}, NOTHING),
    "Kustomization never pruned": ({BY: flux("lab", "./lab")}, {BY: None}, NOTHING),
    "Application deleted": ({BY: ARGO}, {BY: None}, NOTHING),
    "Application cascades": ({BY: CASCADING}, {BY: None}, ERROR),
    "cascade ignores Prune=false": (marked(f"{BY_ARGO_CD}Prune=false") | {BY: CASCADING}, {BY: None}, ERROR),
    "cascade heeds Delete=false": (marked(f"{BY_ARGO_CD}Delete=false") | {BY: CASCADING}, {BY: None}, NOTHING),
    "entry leaves an ApplicationSet": ({BY: SET}, {BY: SET.replace("[{name: lab}]", "[]")}, ERROR),
    "ApplicationSet preserves": (
        {BY: f"{SET}  syncPolicy: {{preserveResourcesOnDeletion: true}}\n"},
        {BY: SET.replace("[{name: lab}]", "[]")},
        NOTHING,
    ),
}


@pytest.mark.parametrize(("before", "after", "expected"), NAMESPACES.values(), ids=list(NAMESPACES))
def test_dropped_namespace_is_an_error_if_it_has_machines_and_would_be_deleted(
    tmp_path: Path, before: Files, after: Files, expected: list[str]
) -> None:
    assert levels(tmp_path, before, after) == expected


@pytest.mark.parametrize(
    ("annotation", "expected"), [("a: b", PruneOutcome.DELETED), ("helm.sh/resource-policy: keep", PruneOutcome.KEPT)]
)
def test_helm_release_deletes_what_is_not_annotated(tmp_path: Path, annotation: str, expected: PruneOutcome) -> None:
    release = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: lab}\n"
    by, item = loaded(tmp_path, {"all.yaml": f"{release}---\n{namespace(annotations=annotation)}"}).raw_objects
    assert predict_pruning(item, by, by) == predict_pruning(item, by, None) == expected


@pytest.mark.parametrize(("by", "after"), [(FLUX, GONE), (ARGO, GONE), (CASCADING, {BY: None}), (None, GONE)])
def test_recommended_annotation_makes_the_commit_pass(tmp_path: Path, by: str | None, after: Files) -> None:
    (error,) = found(tmp_path, {BY: by}, after)
    annotations = error.description.split("`")[1::2]
    assert (error.subject, len(annotations)) == ("Namespace lab", 1 if by else 2)
    assert [levels(tmp_path, marked(each) | {BY: by}, after) for each in annotations] == [NOTHING] * len(annotations)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("clusters.cluster.x-k8s.io", ERROR),
        ("machines.cluster.x-k8s.io", ERROR),
        ("machinesets.cluster.x-k8s.io", ERROR),
        ("machinedeployments.cluster.x-k8s.io", ERROR),
        ("taloscontrolplanes.controlplane.cluster.x-k8s.io", ERROR),
        ("metalmachines.infrastructure.cluster.x-k8s.io", ERROR),
        ("machinepools.cluster.x-k8s.io", NOTHING),
        ("machinehealthchecks.cluster.x-k8s.io", NOTHING),
        ("kubeadmcontrolplanes.controlplane.cluster.x-k8s.io", NOTHING),
        ("talosconfigs.bootstrap.cluster.x-k8s.io", NOTHING),
        ("clusters.postgresql.cnpg.io", NOTHING),
    ],
)
def test_dropped_crd_is_an_error_if_machines_go_with_it(tmp_path: Path, name: str, expected: list[str]) -> None:
    crd = f"apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata: {{name: {name}}}\n"
    assert levels(tmp_path, PROTECTED | {"gate/crd.yaml": crd}, {"gate/crd.yaml": None}) == expected


NO_CLUSTER: Files = {ALL: without("Cluster").replace("namespace: default", "namespace: lab")}
PROTECTIONS: dict[str, tuple[Files, Files, list[str]]] = {
    "removed from the config": ({}, {ALL: None, GATE: None}, ERROR),
    "only the Cluster's manifest": ({}, NO_CLUSTER | {GATE: None}, ERROR),
    "only pools are in git": (NO_CLUSTER, {ALL: None, GATE: None}, ERROR),
    "protect is turned off": ({}, {ALL: None, GATE: gate(False)}, ERROR),
    "only the permit": ({}, {ALL: None, GATE: gate(file=objects.POLICY_FILE)}, ERROR),
    "only the Cluster's policy": ({}, {ALL: None, GATE: gate(leave_out="protect-cluster")}, ERROR),
    "the gate's applier": ({}, {ALL: None, BY: FLUX}, ERROR),
    "the gate is disabled": ({}, {ALL: None, NS: namespace(labels="capi-rollout/gate: disabled")}, ERROR),
    "first commit of a teardown": ({}, {ALL: None}, NOTHING),
    "uninstall": ({}, {GATE: None}, NOTHING),
    "never protected": ({GATE: gate(False)}, {ALL: None, GATE: None}, NOTHING),
    "not pruned": ({BY: flux("lab", "./lab") + flux("gate", "./gate", PRUNING)}, {ALL: None, GATE: None}, NOTHING),
}


@pytest.mark.parametrize(("before", "after", "expected"), PROTECTIONS.values(), ids=list(PROTECTIONS))
def test_cluster_and_its_protection_must_not_go_in_one_commit(
    tmp_path: Path, before: Files, after: Files, expected: list[str]
) -> None:
    assert levels(tmp_path, PROTECTED | before, after) == expected


@pytest.mark.thorough
@pytest.mark.parametrize(
    "after",
    [GONE, {NS: None, ALL: None}, {ALL: None, GATE: gate(file=objects.PERMITS_FILE)}],
    ids=["Namespace", "folder", "protection"],
)
def test_verify_and_plan_fail_and_plan_lists_the_machines_as_deleted(tmp_path: Path, after: Files) -> None:
    committed(written(tmp_path, change(tmp_path, BASE | PROTECTED)))
    written(tmp_path, change(tmp_path, after))
    assert [str(each.severity) for each in report(tmp_path).findings if each.rule == "teardown"] == ERROR
    plan = of_files(analyze_git_range(str(tmp_path), "HEAD"))
    assert (plan.exit, {each.rule for each in plan.insights if each.level == "error"}) == (3, {"teardown"})
    assert sorted(deleted(plan)) == ["homelab-cp", "homelab-storage", "homelab-workers"]
    assert not any("The machines stay" in each for each in outputs(plan))

"""Several Argo CD instances in one tree: a correct setting in one does not hide a missing setting in another."""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, application, loaded, part, ruled, written
from workflows.gitops.rules.decryption import check_decryption
from workflows.gitops.rules.sync_order import check_sync_deadlock

SIDES = ("north", "south")
RIGHT = part("argocd-cm")
MISSING = RIGHT.partition("  resource")[0] + "  a: b\n"
WAITS = RIGHT.replace("Healthy", "Progressing")
MACHINES = {side: CLUSTER.replace("homelab", side) for side in SIDES}


def at(folder: Path, files: dict[str, str]) -> set[str]:
    """Return the paths of the files in which `verify` finds an Argo CD health check wrong or missing."""
    found = ruled(folder, files, check_sync_deadlock)
    assert {str(each.severity) for each in found} <= {"error"}
    return {each.place.path.removeprefix(f"{folder}/") for each in found}


PLACES = {
    "folders": ({"{0}/machines.yaml": "", "{0}/cm.yaml": "cm"}, "{0}/cm.yaml"),
    "deeper": ({"{0}/lab/machines/x.yaml": "", "{0}/argocd/cm.yaml": "cm"}, "{0}/argocd/cm.yaml"),
    "by-name": ({"machines/{0}/x.yaml": "", "argocd/{0}/cm.yaml": "cm"}, "argocd/{0}/cm.yaml"),
    "applications": (
        {"machines/{0}/x.yaml": "", "argocd/{0}/cm.yaml": "cm", "apps/{0}.yaml": "by"},
        "argocd/{0}/cm.yaml",
    ),
    "kustomizations": (
        {"{0}/x/x.yaml": "", "{0}/argocd/cm.yaml": "cm", "{0}/argocd/kustomization.yaml": "list"},
        "{0}/argocd/cm.yaml",
    ),
    "patches-of-what-is-not-here": (
        {"{0}/x/x.yaml": "", "{0}/argocd/cm.yaml": "cm", "{0}/argocd/kustomization.yaml": "patch"},
        "{0}/argocd/cm.yaml",
    ),
}
LIST = "resources: [cm.yaml]\n"
PATCH = "resources: ['https://example.org/argo-cd/install.yaml']\npatches: [{path: cm.yaml}]\n"


@pytest.mark.parametrize("wrong", SIDES)
@pytest.mark.parametrize("settings", [MISSING, WAITS], ids=["missing", "waits"])
@pytest.mark.parametrize("case", PLACES)
def test_verify_checks_the_health_check_settings_of_each_argo_cd_instance_separately(
    case: str, settings: str, wrong: str, tmp_path: Path
) -> None:
    files, expected = PLACES[case]

    def tree(wrong: str) -> dict[str, str]:
        texts = {
            side: {
                "": MACHINES[side],
                "cm": settings if side == wrong else RIGHT,
                "by": application(side, f"path: machines/{side}"),
                "list": LIST,
                "patch": PATCH,
            }
            for side in SIDES
        }
        return {path.format(side): texts[side][what] for side in SIDES for path, what in files.items()}

    assert at(tmp_path, tree("")) == set()
    assert at(tmp_path, tree(wrong)) == {expected.format(wrong)}


def test_verify_requires_the_machine_deployment_health_check_in_each_argo_cd_instance_separately(
    tmp_path: Path,
) -> None:
    files = {"lab/x.yaml": CLUSTER, "a/cm.yaml": RIGHT, "b/cm.yaml": MISSING}
    assert at(tmp_path, files) == {"b/cm.yaml"}


def test_application_is_checked_against_the_argo_cd_instance_in_its_own_namespace(tmp_path: Path) -> None:
    aside = MISSING.replace("namespace: argocd", "namespace: aside")
    files = {"lab/x.yaml": CLUSTER, "a/cm.yaml": RIGHT, "b/cm.yaml": aside, "by.yaml": application()}
    assert at(tmp_path, files) == set()
    by = application().replace("namespace: argocd", "namespace: aside")
    assert at(tmp_path, {"by.yaml": by}) == {"b/cm.yaml"}


def test_verify_checks_an_application_against_the_argo_cd_instance_that_runs_in_the_same_cluster(
    tmp_path: Path,
) -> None:
    """One cluster installs another cluster's Argo CD, along with the Applications for it."""
    there = "name: there"
    roots = (("argocd/1", there), ("argocd/2", ""), ("apps/far", there), ("apps/near", ""))
    files = {
        "roots.yaml": "".join(application(f"root-{path[-1]}", f"path: {path}", destination=to) for path, to in roots),
        "argocd/1/cm.yaml": MISSING,
        "argocd/2/cm.yaml": RIGHT,
        "apps/far/x.yaml": application("x", "path: lab/x"),
        "apps/near/y.yaml": application("y", "path: lab/y"),
        "lab/y/y.yaml": CLUSTER,
    }
    assert at(tmp_path, files) == set()
    assert at(tmp_path, {"lab/x/x.yaml": CLUSTER}) == {"argocd/1/cm.yaml"}


def test_unapplied_sample_argocd_cm_is_ignored_if_another_is_applied(tmp_path: Path) -> None:
    apps = application() + application("argocd", "path: argocd")
    files = {"lab/x.yaml": CLUSTER, "argocd/cm.yaml": RIGHT, "sample/cm.yaml": MISSING, "by.yaml": apps}
    assert at(tmp_path, files) == set()


OPERATOR = (
    "apiVersion: argoproj.io/v1beta1\nkind: ArgoCD\nmetadata: {name: argocd}\n"
    "spec: {resourceHealthChecks: [{kind: MachineDeployment, check: return Healthy}]}\n"
)


def test_health_check_of_one_argo_cd_instance_does_not_count_for_an_instance_in_another_folder(
    tmp_path: Path,
) -> None:
    files = {f"{side}/x.yaml": MACHINES[side] for side in SIDES} | {f"{side}/cm.yaml": MISSING for side in SIDES}
    assert at(tmp_path, files | {"north/operator.yaml": OPERATOR}) == {"south/cm.yaml"}


KSOPS = (
    "apiVersion: viaduct.ai/v1\nkind: ksops\n"
    "metadata: {name: s, annotations: {config.kubernetes.io/function: 'exec: {path: ksops}'}}\nfiles: []\n"
)


def test_each_kustomization_is_checked_against_the_build_options_of_its_own_argo_cd_instance(tmp_path: Path) -> None:
    files = {f"{side}/s/kustomization.yaml": "generators: [g.yaml]\n" for side in SIDES}
    files |= {f"{side}/s/g.yaml": KSOPS for side in SIDES}
    right = f"{RIGHT}  kustomize.buildOptions: --enable-alpha-plugins --enable-exec\n"
    files |= {"north/cm.yaml": right, "south/cm.yaml": right.replace(" --enable-exec", "")}
    (found,) = check_decryption(loaded(written(tmp_path, {}), files))
    assert (found.place.path, str(found.severity)) == (f"{tmp_path}/south/cm.yaml", "error")
    (found,) = check_decryption(loaded(tmp_path, {"south/cm.yaml": RIGHT}))
    assert (found.place.path, str(found.severity)) == (f"{tmp_path}/south/s/g.yaml", "warning")


def test_verify_checks_the_only_argocd_cm_of_a_repository_regardless_of_its_folder(tmp_path: Path) -> None:
    files = {"lab/x.yaml": CLUSTER, "far/away/cm.yaml": MISSING}
    assert at(tmp_path, files) == {"far/away/cm.yaml"}
    others = {"lab/other.yaml": MISSING.replace("argocd-cm", "other"), "lab/s.yaml": MISSING.replace("ConfigMap", "X")}
    assert at(tmp_path, others) == {"far/away/cm.yaml"}


def test_file_path_of_a_child_application_determines_which_argo_cd_instance_it_belongs_to(
    tmp_path: Path,
) -> None:
    files = {"root.yaml": application("root", "path: apps", "    directory: {recurse: true}\n"), "lab/x.yaml": CLUSTER}
    files |= {"apps/north/x.yaml": application(), "argocd/north/cm.yaml": RIGHT, "argocd/south/cm.yaml": MISSING}
    assert at(tmp_path, files) == set()


def test_verify_uses_the_nearest_argocd_cm_file_for_a_folder_that_no_application_deploys(
    tmp_path: Path,
) -> None:
    files = {"a/x.yaml": CLUSTER, "a/cm.yaml": RIGHT, "b/cm.yaml": MISSING.replace(", namespace: argocd", "")}
    assert at(tmp_path, files) == set()


BARE_PATCH = "data:" + RIGHT.partition("\ndata:")[2]
VALUES = BARE_PATCH.replace("data:", "configs:\n cm:")


@pytest.mark.parametrize(
    ("kustomization", "unused"),
    [(LIST, BARE_PATCH), (PATCH, BARE_PATCH), (LIST, VALUES), (LIST, OPERATOR)],
    ids=["patch", "remote-base", "values", "operator"],
)
def test_unused_file_does_not_complete_an_argocd_cm_from_git(kustomization: str, unused: str, tmp_path: Path) -> None:
    files = {"lab/x.yaml": CLUSTER, "argocd/cm.yaml": MISSING, "argocd/kustomization.yaml": kustomization}
    assert at(tmp_path, files | {"unused/health.yaml": unused}) == set(), "all may be applied by hand"
    assert at(tmp_path, {"by.yaml": application() + application("argocd", "path: argocd")}) == {"argocd/cm.yaml"}
    assert all(finding.next_command.endswith("argocd/cm.yaml") for finding in ruled(tmp_path, {}, check_sync_deadlock))


def test_values_of_an_unrendered_chart_may_complete_argocd_cm(tmp_path: Path) -> None:
    chart = "helmCharts: [{name: argo-cd, valuesFile: values.yaml}]\npatches: [{path: cm.yaml}]\n"
    files = {"lab/x.yaml": CLUSTER, "argocd/cm.yaml": MISSING, "argocd/kustomization.yaml": chart}
    files |= {"argocd/values.yaml": VALUES, "by.yaml": application() + application("argocd", "path: argocd")}
    assert at(tmp_path, files) == set()

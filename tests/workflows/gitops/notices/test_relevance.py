"""`plan --git` refuses only what can affect a Cluster API object or is new, and fits on a screen."""

from pathlib import Path

import pytest

from tests.support.plan.removals import Manifests, compare, outputs
from tests.support.verify.trees import CLUSTER, REPOSITORY, application, committed, flux, git, newer, written
from workflows.gitops.range_analysis import analyze_git_range
from workflows.plan.document import Commits, of_files
from workflows.plan.model import PoolPlan
from workflows.plan.screen import render_plan
from workflows.plan.summaries import list_reasons

TREE = {"lab/all.yaml": CLUSTER, "by.yaml": flux("lab", "lab") + flux("web", "web"), "web/a.yaml": ""}
BUMP = newer("workers")
CHARTS = "helmCharts: [{name: web, version: 1.0.0, valuesFile: ../values/web.yaml}]\n"
SETTINGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n"
OTHERS = {
    "chart": {"web/kustomization.yaml": CHARTS},
    "remote base": {"web/kustomization.yaml": "resources: ['git@git.example.org:web.git']\n"},
    "missing file": {"web/kustomization.yaml": "resources: [gone.yaml]\n"},
    "not YAML": {"web/a.yaml": "kind: HelmRelease\nspec: ["},
    "local chart": {"c/Chart.yaml": "name: c", "c/templates/a.yaml": SETTINGS, "app.yaml": application("c", "path: c")},
}


def rules(plan: Commits) -> list[tuple[str, str]]:
    return [
        (each.rule, str(each.level))
        for each in plan.insights
        if each.rule in ("build", "unread", "not-yaml", "unlisted")
    ]


@pytest.mark.thorough
@pytest.mark.parametrize("case", OTHERS)
def test_problem_of_another_application_is_one_note_and_no_finding(case: str, tmp_path: Path) -> None:
    clean, files = compare(tmp_path / "a", TREE, BUMP), compare(tmp_path / "b", TREE | OTHERS[case], BUMP)
    assert of_files(files) == of_files(clean)
    assert (of_files(files).exit, len(files.not_checked_messages)) == (0, len(clean.not_checked_messages) + 1)


@pytest.mark.deep
@pytest.mark.parametrize("reverse", [False, True])
def test_breaking_or_fixing_another_application_replaces_no_machine(reverse: bool, tmp_path: Path) -> None:
    texts = [{"web/kustomization.yaml": f"resources: [{name}]\n"} for name in ("a.yaml", "gone.yaml")]
    plan = of_files(compare(tmp_path, TREE | texts[reverse], texts[not reverse]))
    assert plan.exit == 0
    assert plan.unread == ()
    assert rules(plan) == ([] if reverse else [("build", "warning")])


@pytest.mark.thorough
@pytest.mark.parametrize(
    "change",
    [
        {"web/kustomization.yaml": CHARTS.replace("1.0.0", "2.0.0")},
        {"values/web.yaml": "replicas: 2\n"},
        {"web/charts/web/values.yaml": "replicas: 2\n"},
    ],
)
def test_changed_chart_or_values_of_any_application_cannot_be_evaluated(change: Manifests, tmp_path: Path) -> None:
    plan = of_files(compare(tmp_path, TREE | OTHERS["chart"] | {"values/web.yaml": "replicas: 1\n"}, change))
    assert (plan.unread, rules(plan)) == (("Kustomization web",), [("unread", "warning")])


@pytest.mark.deep
def test_every_chart_that_reads_a_changed_file_is_named(tmp_path: Path) -> None:
    charts = {f"{name}/kustomization.yaml": CHARTS for name in "abc"} | {
        "more.yaml": "".join(flux(name, name) for name in "abc")
    }
    plan = of_files(compare(tmp_path, TREE | charts, {"values/web.yaml": "replicas: 2\n"}))
    assert (len(plan.unread), rules(plan)) == (3, [("unread", "warning")] * 3)


BROKEN = {"web/kustomization.yaml": "resources: [a.yaml, gone.yaml]"}
VARIABLES = flux("lab", "lab", ", postBuild: {substituteFrom: [{kind: ConfigMap, name: settings}]}") + flux(
    "web", "web"
)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ({"lab/kustomization.yaml": "resources: [all.yaml, gone.yaml]"}, ("build", "error")),
        ({"lab/more.yaml": "a: ["}, ("not-yaml", "error")),
        ({"web/a.yaml": "apiVersion: cluster.x-k8s.io/v1beta2\nkind: ["}, ("not-yaml", "warning")),
        ({"by.yaml": flux("web", "web"), "web/a.yaml": flux("lab", "lab"), **BROKEN}, ("build", "warning")),
        ({"by.yaml": VARIABLES, "web/a.yaml": SETTINGS, **BROKEN}, ("build", "warning")),
        ({"web/a.yaml": SETTINGS.replace("settings", "capi-rollout"), **BROKEN}, ("build", "warning")),
    ],
)  # fmt: skip
def test_old_problem_is_reported_only_if_a_rollout_needs_its_applier(
    more: Manifests, expected: object, tmp_path: Path
) -> None:
    assert rules(of_files(compare(tmp_path / "bump", TREE | more, BUMP))) == [expected]
    notes = compare(tmp_path / "notes", TREE | more, {"README.md": "Notes\n"})
    assert (
        notes.notices,
        notes.unevaluated_by_cluster,
        ["capi-rollout verify" in each for each in notes.not_checked_messages],
    ) == (
        (),
        {},
        [True],
    )


@pytest.mark.thorough
def test_change_to_a_broken_source_of_a_clusters_variables_is_an_error(tmp_path: Path) -> None:
    before = TREE | {"by.yaml": VARIABLES, "web/a.yaml": SETTINGS, **BROKEN}
    assert rules(of_files(compare(tmp_path, before, {"web/a.yaml": SETTINGS + "data: {a: b}"}))) == [("build", "error")]


@pytest.mark.thorough
def test_changed_release_that_does_not_parse_is_an_error(tmp_path: Path) -> None:
    assert rules(of_files(compare(tmp_path, TREE, OTHERS["not YAML"]))) == [("not-yaml", "error")]


@pytest.mark.thorough
def test_in_plain_folders_only_a_file_that_had_a_cluster_must_parse(tmp_path: Path) -> None:
    before = {"lab/all.yaml": CLUSTER, "notes.yaml": "a: 1"}
    of_notes = rules(of_files(compare(tmp_path / "a", before, {"notes.yaml": "a: ["})))
    assert of_notes == [("unread", "warning"), ("not-yaml", "warning")]
    assert rules(of_files(compare(tmp_path / "b", before, {"lab/all.yaml": "a: ["}))) == [("not-yaml", "error")]


@pytest.mark.thorough
def test_kustomization_that_loses_its_cluster_to_a_typo_is_still_relevant(tmp_path: Path) -> None:
    before = TREE | {"lab/kustomization.yaml": "resources: [all.yaml]\n"}
    assert ("build", "error") in rules(
        of_files(compare(tmp_path, before, {"lab/kustomization.yaml": "resources: [al.yaml]\n"}))
    )


@pytest.mark.thorough
@pytest.mark.parametrize(("listed", "more"), [("a.yaml", []), ("gone.yaml", [("build", "warning")])])
def test_changed_pool_that_no_kustomization_lists_cannot_be_evaluated(
    listed: str, more: list[object], tmp_path: Path
) -> None:
    south = CLUSTER.replace("homelab", "south")
    before = TREE | {"web/kustomization.yaml": f"resources: [{listed}]\n", "web/south.yaml": south}
    plan = of_files(compare(tmp_path, before, {"web/south.yaml": south.replace("replicas: 4", "replicas: 1")}))
    assert "MachineDeployment default/south-workers" in plan.unread
    assert rules(plan) == [*more, ("unlisted", "warning")]


@pytest.mark.deep
def test_each_pool_that_breaks_a_rule_is_named_and_a_common_command_is_printed_once(tmp_path: Path) -> None:
    pool = next(
        each
        for each in CLUSTER.split("---\n")
        if "name: homelab-workers\n" in each and "\nkind: MachineDeployment" in each
    )
    pools = "".join(f"---\n{pool}".replace("name: homelab-workers\n", f"name: pool-{n}\n", 1) for n in range(5))
    surging = pools.replace('"0%"', "1")
    plan = of_files(
        compare(tmp_path, TREE | {"lab/more.yaml": surging}, {"lab/more.yaml": surging.replace("v1.36.1", "v1.36.0")})
    )
    text, markdown, as_json = outputs(plan)
    assert [each.count("max-surge") for each in (text, markdown, as_json)] == [5, 5, 5]
    commands = {command for finding in plan.insights for command in finding.commands}
    assert {form.count(f"{command}\n") for command in commands for form in (f"{text}\n", markdown)} == {1}


@pytest.mark.deep
def test_version_bump_beside_many_charts_fits_on_one_screen(tmp_path: Path) -> None:
    names = [f"app{number}" for number in range(25)]
    apps = {f"{name}/kustomization.yaml": CHARTS for name in names} | {
        "apps.yaml": "".join(flux(name, name) for name in names)
    }
    files = compare(tmp_path, TREE | apps, BUMP)
    assert len([*render_plan(of_files(files), 100), *files.not_checked_messages]) <= 24


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("commits", "edit", "named"),
    [
        ("HEAD..", BUMP, True),
        ("HEAD~..HEAD", {"lab/new.yaml": SETTINGS}, True),
        ("HEAD~..", {"plan.json": "", "README.md": "text"}, False),
        ("HEAD~..HEAD~", BUMP, False),
        ("HEAD", BUMP, False),
    ],
)
def test_uncommitted_manifests_are_named_if_the_range_leaves_them_out(
    commits: str, edit: Manifests, named: bool, tmp_path: Path
) -> None:
    committed(written(committed(written(tmp_path, TREE)), {"README.md": "Notes\n"}))
    notes = analyze_git_range(str(written(tmp_path, edit)), commits).not_checked_messages
    assert any(path in note for note in notes for path in edit) is named


def test_long_list_of_changed_fields_is_cut() -> None:
    why = tuple(f"commands[{number}]" for number in range(40))
    assert list_reasons(PoolPlan.model_construct(why=why)) == (*why[:7], "and 33 more (-o yaml lists all)")
    assert list_reasons(PoolPlan.model_construct(why=why[:8])) == why[:8]


@pytest.mark.thorough
def test_applied_path_is_looked_up_in_each_commit_and_not_on_disk(tmp_path: Path) -> None:
    committed(written(tmp_path, {"old/all.yaml": CLUSTER, "app.yaml": application(source="path: old")}))
    git(tmp_path, "remote", "add", "origin", REPOSITORY)
    git(tmp_path, "mv", "old", "lab")
    committed(written(tmp_path, BUMP | {"app.yaml": application()}))
    plan = of_files(analyze_git_range(str(tmp_path), "HEAD~.."))
    assert ([pool.name for pool in plan.clusters[0].pools], plan.unread) == (["homelab-workers"], ())
    committed(written(tmp_path, {"app.yaml": application(source="path: old")}))  # git has left no such folder
    (tmp_path / "old").mkdir()
    assert ("build", "error") in rules(of_files(analyze_git_range(str(tmp_path), "HEAD~..")))


@pytest.mark.thorough
def test_kustomization_that_does_not_parse_may_patch_a_cluster_even_if_no_applier_names_it(tmp_path: Path) -> None:
    twice = "resources: [all.yaml]\nnamespace: default\nnamespace: default\n"
    tree = {"lab/all.yaml": CLUSTER, "lab/kustomization.yaml": twice}
    plan = of_files(compare(tmp_path, tree, {"lab/kustomization.yaml": f"{twice}patches: [{{path: a.yaml}}]\n"}))
    assert plan.exit == 3
    assert plan.unread


@pytest.mark.thorough
def test_replacement_that_writes_a_clusters_variables_cannot_be_evaluated(tmp_path: Path) -> None:
    source = SETTINGS.replace("settings", "source") + "data: {V: one}\n"
    replacement = (
        "{source: {name: source, fieldPath: data.V}, targets: [{select: {name: settings}, fieldPaths: [data.V]}]}"
    )
    tree = TREE | {"by.yaml": VARIABLES, "web/a.yaml": SETTINGS, "web/b.yaml": source}
    tree["lab/all.yaml"] = CLUSTER.replace("version: v1.36.1", "version: ${V:=v1.36.1}")
    tree["web/kustomization.yaml"] = f"resources: [a.yaml, b.yaml]\nreplacements: [{replacement}]\n"
    assert of_files(compare(tmp_path, tree, {"web/b.yaml": source.replace("one", "two")})).unread == (
        "Kustomization web",
    )


USER = (
    "apiVersion: bootstrap.cluster.x-k8s.io/v1beta2\nkind: KubeadmConfigTemplate\nmetadata: {name: a}\n"
    "spec: {template: {spec: {files: [{path: /a, contentFrom: {secret: {name: audit, key: a}}}]}}}\n"
)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "needed",
    [
        {"web/a.yaml": "apiVersion: metal3.io/v1alpha1\nkind: BareMetalHost\nmetadata: {name: a}\n"},
        {"web/a.yaml": "apiVersion: v1\nkind: Secret\nmetadata: {name: audit}\n", "lab/user.yaml": USER},
        {"by.yaml": flux("lab", "lab", ", dependsOn: [{name: web}]") + flux("web", "web")},
    ],
    ids=["hosts", "secret", "dependency"],
)
def test_breaking_an_application_that_new_machines_need_is_an_error(needed: Manifests, tmp_path: Path) -> None:
    plan = of_files(compare(tmp_path, TREE | needed | {"web/kustomization.yaml": "resources: [a.yaml]"}, BUMP | BROKEN))
    assert ("build", "error") in rules(plan)


@pytest.mark.deep
def test_hosts_that_were_already_broken_are_only_a_warning(tmp_path: Path) -> None:
    hosts = {"web/a.yaml": "apiVersion: metal3.io/v1alpha1\nkind: BareMetalHost\nmetadata: {name: a}\n"}
    assert rules(of_files(compare(tmp_path, TREE | hosts | BROKEN, BUMP))) == [("build", "warning")]

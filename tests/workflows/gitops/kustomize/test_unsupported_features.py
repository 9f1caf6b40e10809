"""kustomize features that `verify` does not support are errors only where they could change a machine."""

from pathlib import Path

import pytest

from tests.support.verify.trees import built

FILES = {
    "x.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\n",
    "w.yaml": "apiVersion: cluster.x-k8s.io/v1beta2\nkind: MachineDeployment\nmetadata: {name: w}\n",
    "of-labels.yaml": "labels: []\n",
    "of-references.yaml": "nameReference: []\nimages: []\n",
    "of-replicas.yaml": "replicas: []\n",
    "one.yaml": "source: {kind: Cluster}\ntargets: [{select: {kind: ConfigMap}, fieldPaths: [a]}]\n",
    "several.yaml": "- targets: [{select: {kind: ConfigMap}}]\n- targets: [{select: {name: w}, reject: [{kind: Pool}]}]\n",
}
MAY_CHANGE = "may change MachineDeployment w: their values are not known here"
ANY_FIELD = "may change any field of MachineDeployment w"


@pytest.mark.parametrize(
    ("text", "line", "said"),
    [
        ("vars: [{name: x}]", 2, f"vars {MAY_CHANGE}"),
        ("vars: []", 0, ""),
        ("transformers:\n- x.yaml", 2, f"transformers {MAY_CHANGE}"),
        ("replacements:\n- path: one.yaml", 0, ""),
        ("replacements:\n- path: several.yaml", 2, f"replacements {MAY_CHANGE}"),
        ("replacements:\n- path: gone.yaml", 2, f"replacements {MAY_CHANGE}"),
        ("replacements:\n- targets: [{select: {kind: Mach.*}, reject: [{name: w}]}]", 0, ""),
        ("replacements:\n- targets: [{select: {name: '('}}]", 2, f"replacements {MAY_CHANGE}"),
        ("replacements:\n- targets: [{fieldPaths: [a]}]", 2, f"replacements {MAY_CHANGE}"),
        ("configurations: [of-references.yaml]\nnamePrefix: a-", 3, f"with `configurations`, namePrefix {ANY_FIELD}"),
        ("configurations: [of-replicas.yaml]\nnamePrefix: a-", 0, ""),
        ("configurations: [of-labels.yaml]\ncommonLabels: {a: b}", 3, f"with `configurations`, commonLabels {ANY_FIELD}"),
        ("configurations: [of-references.yaml]\ncommonLabels: {a: b}", 0, ""),
        ("crds: [w.yaml]\nnameSuffix: -b", 3, f"with `configurations`, nameSuffix {ANY_FIELD}"),
        ("labels:\n- pairs: {a: b}", 0, ""),
        ("labels:\n- pairs: {a: b}\n  fields: [{path: x}]", 4, "labels are put into fields that may be those of MachineDeployment w"),
        ("openapi: {path: w.yaml}", 0, ""),
        ("openapi: {version: v1.20.4}\npatches: [{target: {}, patch: '[]'}]", 0, ""),
        ("openapi: {path: w.yaml}\npatches: [{target: {}, patch: '[]'}]", 2, "with a schema of their own, patches may merge lists of MachineDeployment w"),
        ("openapi: {path: w.yaml}\npatchesStrategicMerge: [w.yaml]", 2, "with a schema of their own, patches may merge lists of MachineDeployment w"),
    ],
)  # fmt: skip
def test_unsupported_kustomize_feature_is_an_error_only_if_it_may_change_a_cluster_api_object(
    text: str, line: int, said: str, tmp_path: Path
) -> None:
    build = built(tmp_path, FILES | {"kustomization.yaml": f"resources: [w.yaml]\n{text}"})
    found = [(each.rule, str(each.severity), each.place.line, each.description) for each in build.findings]
    assert found == ([("unread", "error", line, said)] if said else [])
    others = built(tmp_path, FILES | {"kustomization.yaml": f"resources: [x.yaml]\n{text.replace('w.yaml', 'x.yaml')}"})
    assert others.findings == [], "none of its objects is judged"


def test_kustomize_name_prefix_is_reported_as_unsupported_if_a_base_has_custom_transformer_configs(
    tmp_path: Path,
) -> None:
    base = {f"base/{name}": text for name, text in FILES.items()}
    base["base/kustomization.yaml"] = "resources: [w.yaml]\nconfigurations: [of-references.yaml]\n"
    build = built(tmp_path, base | {"kustomization.yaml": "resources: [base]\nnamePrefix: a-\n"})
    assert [each.description for each in build.findings] == [f"with `configurations`, namePrefix {ANY_FIELD}"]


def test_verify_reports_kustomize_transformers_as_unsupported_if_they_have_a_custom_configuration(
    tmp_path: Path,
) -> None:
    own = "configurations: [of-replicas.yaml, of-labels.yaml]\ncrds: [w.yaml]\n"
    turned = "replicas: [{name: w, count: 1}]\nnamePrefix: a-\nlabels: [{pairs: {a: b}}]\nnamespace: lab\n"
    build = built(tmp_path, FILES | {"kustomization.yaml": f"resources: [w.yaml]\n{own}{turned}"})
    assert [each.description.split()[2] for each in build.findings] == ["labels", "namePrefix", "replicas"]


@pytest.mark.parametrize("key", ["helmCharts", "helmChartInflationGenerator"])
def test_helm_charts_in_a_kustomization_give_a_warning(key: str, tmp_path: Path) -> None:
    build = built(tmp_path, FILES | {"kustomization.yaml": f"resources: [x.yaml]\n{key}:\n- name: x"})
    found = [(each.rule, str(each.severity), each.place.line, each.description) for each in build.findings]
    assert found == [("unread", "warning", 2, f"{key}: what the charts hold is not verified")]


@pytest.mark.parametrize("base", ["https://example.org/x.yaml", "example.org/lab?ref=v1", "git@example.org:lab.git"])
def test_remote_resource_gives_a_warning_and_marks_the_build_as_incomplete(base: str, tmp_path: Path) -> None:
    build = built(tmp_path, FILES | {"kustomization.yaml": f"resources:\n- x.yaml\n- {base}"})
    found = [(each.rule, str(each.severity), each.place.line, each.description) for each in build.findings]
    assert found == [("unread", "warning", 3, f"{base} is not on this disk; its objects are not verified")]
    assert build.is_partial

"""`verify` with the real programs: helm renders charts, and sops runs the suggested encryption commands."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, KUSTOMIZED, application, report, said, written
from tests.workflows.gitops.appliers.test_appliers import RELEASE

pytestmark = pytest.mark.cluster("tools")

CHART = {
    "charts/lab/Chart.yaml": "apiVersion: v2\nname: lab\nversion: 0.1.0\n",
    "charts/lab/values.yaml": "surge: 0\nreplicas: 3\n",
    "charts/lab/templates/cluster.yaml": CLUSTER.replace("homelab", "{{ .Release.Name }}")
    .replace('maxSurge: "0%"', "maxSurge: {{ .Values.surge }}")
    .replace("replicas: 3\n  version", "replicas: {{ .Values.replicas }}\n  version"),
    "argocd/cm.yaml": KUSTOMIZED["argocd/cm.yaml"],
}
TEMPLATE = "charts/lab/templates/cluster.yaml"


def release(more: str = "") -> str:
    return RELEASE.replace(
        "sourceRef: {kind: GitRepository, name: flux-system}}}}",
        f"sourceRef: {{kind: GitRepository, name: flux-system}}}}}}{more}}}",
    )


@pytest.mark.parametrize(
    ("by", "expected"),
    [
        ("", set()),
        (release(), set()),
        (release(", values: {surge: 1}"), {("max-surge", "error")}),
        (release(", valuesFrom: [{kind: ConfigMap, name: v}]"), {("max-surge", "error")}),
        (release(", valuesFrom: [{kind: ConfigMap, name: v}], values: {surge: 0}"), set()),
        (release(", valuesFrom: [{kind: Secret, name: v}]"), {("unread", "warning")}),
        (
            release(
                ", postRenderers: [{kustomize: {patches: [{target: {kind: TalosControlPlane}, patch: '- {op: replace, path: /spec/replicas, value: 1}'}]}}]"
            ),
            {("control-plane-size", "error")},
        ),
        (
            application(source="path: charts/lab", more="    helm: {valuesObject: {surge: 1}}\n"),
            {("max-surge", "error")},
        ),
        (application(source="path: charts/lab", more="    helm: {values: 'surge: 1'}\n"), {("max-surge", "error")}),
        (
            application(source="path: charts/lab", more="    helm: {valueFiles: [live.yaml]}\n"),
            {("control-plane-size", "error")},
        ),
        (
            application(source="path: charts/lab", more="    helm: {parameters: [{name: surge, value: '1'}]}\n"),
            {("max-surge", "error")},
        ),
    ],
)
def test_local_chart_is_validated_with_its_release_values(
    by: str, expected: set[tuple[str, str]], program: Callable[[str], str], tmp_path: Path
) -> None:
    values = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: v}\ndata: {values.yaml: 'surge: 1'}\n"
    files = CHART | {"v.yaml": values, "charts/lab/live.yaml": "replicas: 1\n"} | ({"by.yaml": by} if by else {})
    kept = {("health-override", "error")}  # Helm applies all at once: no wave waits there
    assert said(written(tmp_path, files), helm_path=program("helm")) - kept == expected


def test_chart_finding_is_reported_at_its_template_file(program: Callable[[str], str], tmp_path: Path) -> None:
    found = report(
        written(tmp_path, CHART | {"by.yaml": release(", values: {surge: 1}")}), helm_path=program("helm")
    ).findings
    assert [(each.place.path.removeprefix(f"{tmp_path}/"), each.place.line) for each in found] == [(TEMPLATE, 1)]


def test_helm_chart_that_fails_to_render_is_an_error_if_it_is_deployed_and_otherwise_a_warning(
    program: Callable[[str], str], tmp_path: Path
) -> None:
    """A chart that nothing deploys gets only a warning, because its missing values may be supplied elsewhere."""
    bad = CHART | {"charts/lab/templates/bad.yaml": "{{ required `a name` .Values.name }}\n"}
    alone = report(written(tmp_path / "alone", bad), helm_path=program("helm")).findings
    assert [(each.rule, str(each.severity), "a name" in each.description) for each in alone] == [
        ("unread", "warning", True)
    ]
    assert said(written(tmp_path / "used", bad | {"by.yaml": release()}), helm_path=program("helm")) == {
        ("build", "error")
    }


def test_helm_fetches_no_remote_schema_and_runs_within_the_memory_limit(
    program: Callable[[str], str], tmp_path: Path
) -> None:
    """Nothing listens at the schema's address, so a fetch would fail.

    `verify` runs as a subprocess so that its memory limit applies.
    """
    written(
        tmp_path, CHART | {"by.yaml": release(), "charts/lab/values.schema.json": '{"$ref": "http://127.0.0.1:1/"}'}
    )
    path = {"PATH": f"{Path(program('helm')).parent}:{os.environ['PATH']}"}
    command = [sys.executable, "-m", "workflows", "verify", str(tmp_path), "--helm"]
    done = subprocess.run(command, env=os.environ | path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_missing_chart_dependency_is_not_fetched_and_gives_a_warning(
    program: Callable[[str], str], tmp_path: Path
) -> None:
    """A missing dependency is only a warning, because most charts in a GitOps repository just wrap a remote chart."""
    needs = "dependencies: [{name: other, version: 1.0.0, repository: 'https://charts.example.org'}]\n"
    tree = written(tmp_path, KUSTOMIZED | {"charts/x/Chart.yaml": CHART["charts/lab/Chart.yaml"] + needs})
    (found,) = report(tree, helm_path=program("helm")).findings
    assert found.rule == "unread"
    assert str(found.severity) == "warning"
    assert found.next_command.startswith("helm dependency build ")


def test_suggested_sops_command_encrypts_secret_and_clears_the_plaintext_finding(
    program: Callable[[str], str], tmp_path: Path
) -> None:
    key = tmp_path / "key.txt"
    subprocess.run([program("age-keygen"), "-o", key], check=True, capture_output=True)
    recipient = subprocess.run(
        [program("age-keygen"), "-y", key], check=True, capture_output=True, text=True
    ).stdout.strip()
    secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: hunter2}\n"
    generated = (
        "resources: [all.yaml]\nsecretGenerator:\n- {name: s, envs: [secret.env]}\n- {name: t, files: [talosconfig]}\n"
    )
    files = {
        "it's a secret.yaml": secret,
        "lab/kustomization.yaml": generated,
        "lab/secret.env": "A=hunter2\n",
        "lab/talosconfig": "key: x\n",
    }
    tree = written(tmp_path / "tree", KUSTOMIZED | files)
    found = report(tree).findings
    assert [each.rule for each in found] == ["plaintext-secret"] * 3
    environment = os.environ | {
        "SOPS_AGE_RECIPIENTS": recipient,
        "PATH": f"{Path(program('sops')).parent}:{os.environ['PATH']}",
    }
    for each in found:
        subprocess.run(["bash", "-c", each.next_command], cwd=tree, env=environment, check=True, capture_output=True)
    text = (tree / "it's a secret.yaml").read_text()
    assert "kind: Secret" in text
    assert "hunter2" not in text
    assert "name: s" in text
    assert "hunter2" not in (tree / "lab/secret.env").read_text()
    left = {(each.rule, Path(each.place.path).name) for each in report(tree).findings}
    still = {("secret-build", "it's a secret.yaml"), ("secret-build", "kustomization.yaml")}
    assert left == still, "they are still applied as they are, and that is said"

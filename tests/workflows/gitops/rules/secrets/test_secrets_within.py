"""Tests of plaintext detection for Secrets in Helm chart templates, and for Secrets that contain manifests."""

import json
from pathlib import Path

import pytest

from tests.support.verify.trees import line_of, ruled
from workflows.gitops.rules.plaintext import check_plaintext_secrets, find_literal_secrets
from workflows.gitops.rules.secret_values import RESOURCE_SET_TYPE

MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {a: b}\n"
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\n"
TEMPLATE = """---
{{- if .Values.on }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "name" . }}
  labels:
{{ include "labels" . | indent 4 }}
    argocd.argoproj.io/secret-type: repository
stringData:
  url: https://git.example.org
"""


@pytest.mark.parametrize(
    ("type_", "held", "count"),
    [
        (RESOURCE_SET_TYPE, f"{MAP}---\n{SECRET}", 0),
        (RESOURCE_SET_TYPE, f"{MAP}---\n{SECRET}stringData: {{a: hunter2}}", 1),
        (RESOURCE_SET_TYPE, f"{MAP}---\npassword: hunter2", 1),
        (RESOURCE_SET_TYPE, "[hunter2", 1),
        (RESOURCE_SET_TYPE, "#hunter2", 1),
        ("Opaque", MAP, 1),
    ],
)
def test_cluster_resource_set_secret_may_be_unencrypted_if_its_manifests_hold_no_secret_values(
    type_: str, held: str, count: int, tmp_path: Path
) -> None:
    written = {"s.yaml": f"{SECRET}type: {type_}\nstringData: {{a: {json.dumps(held)}}}\n"}
    generated = {"kustomization.yaml": f"secretGenerator: [{{name: s, type: {type_}, files: [a]}}]\n", "a": held}
    assert len(ruled(tmp_path / "written", written, check_plaintext_secrets)) == count
    assert len(ruled(tmp_path / "generated", generated, check_plaintext_secrets)) == count


def test_each_file_of_a_cluster_resource_set_secret_is_checked_for_plaintext_separately(tmp_path: Path) -> None:
    generator = f"secretGenerator: [{{name: s, type: {RESOURCE_SET_TYPE}, files: [a, b]}}]\n"
    (found,) = ruled(tmp_path, {"kustomization.yaml": generator, "a": MAP, "b": "hunter2"}, check_plaintext_secrets)
    assert found.description.startswith("b ")


@pytest.mark.parametrize(
    ("entries", "is_open"),
    [
        ("  password: hunter2", True),
        ('  password: {{ "hunter2" | quote }}', True),
        ("  {{- if .a }}\n  password: hunter2\n  {{- else }}\n  password: {{ .a }}\n  {{- end }}", True),
        ("  password: {{ .Values.password | quote }}", False),
        ("  password: |\n    user: me\n    word: {{ .a }}", False),
        ("  password: |\n{{ .a | indent 4 }}", False),
        ("  {{- /*\n  password: hunter2\n  */}}", False),
        ("  {{- range $k, $v := .a }}\n  {{ $k }}: {{ $v }}\n  {{- end }}", False),
    ],
)
def test_literal_secret_in_a_chart_template_is_reported(entries: str, is_open: bool, tmp_path: Path) -> None:
    files = {"c/Chart.yaml": "name: c\n", "c/templates/s.yaml": MAP + TEMPLATE + entries + "\n{{- end }}"}
    found = ruled(tmp_path, files, check_plaintext_secrets)
    assert ["hunter2" in line_of(each) for each in found] == [True] * is_open
    assert "hunter2" not in str(found)


THIRD = """kind: A
---
kind: B
{{/* a comment
of two lines */}}
---
apiVersion: v1
kind: Secret
metadata:
  name: s
  labels:
    app: {{ .Release.Name }}
    tier: {{/* ends
    below */}}
    team: ops
data:
  user: {{ .Values.user }}

  password: {{ "hunter2" | b64enc }}
"""


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_secret_in_a_helm_template_is_parsed_with_its_hard_coded_values_and_correct_line_numbers(line_end: str) -> None:
    (secret,) = find_literal_secrets(THIRD.replace("\n", line_end), "a.yaml")
    assert secret.root.to_python()["metadata"]["labels"] == {"tier": None, "team": "ops"}
    assert secret.root.to_python()["data"] == {"password": "hunter2"}
    assert (secret.place("data").line, secret.place("data", "password").line) == (17, 19)

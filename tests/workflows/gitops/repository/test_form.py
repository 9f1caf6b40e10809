"""The schema of a kustomization.yaml: invalid fields and the line to fix. Each case matches kustomize's behaviour."""

import pytest

from guards.shared.yaml_reading import parse_documents
from workflows.gitops.repository import kustomization_form

V1BETA1, V1ALPHA1 = "kustomize.config.k8s.io/v1beta1", "kustomize.config.k8s.io/v1alpha1"
LONG = "7" * 70


def problems(text: str) -> list[tuple[int, str]]:
    (content,) = parse_documents(text, "kustomization.yaml")
    return [
        (place.line, said)
        for place, said in kustomization_form.find_violations(kustomization_form.normalize_keys(content))
    ]


@pytest.mark.parametrize(
    "text",
    [
        "resources: []",
        "resources: [a]\napiVersion: ''\nkind: ''",
        f"resources: [a]\napiVersion: {V1BETA1}",
        f"resources: [a]\napiVersion: {V1BETA1}\nkind: Kustomization",
        f"resources: [a]\napiVersion: {V1ALPHA1}\nkind: Component",
        "resources: [a]\nnamespace: null\npatches: null",
        "resources: [a]\ncommonLabels: {a: null, b: c}",
        "resources: [a]\nreplicas: [{name: x, count: 2}]\ngeneratorOptions: {immutable: true}",
        "Resources: [a]\nIMAGES: [{NewTag: x}]\nvars: [{any: thing}]",
    ],
)
def test_kustomization_that_kustomize_accepts_has_no_problems(text: str) -> None:
    assert problems(text) == []


def test_kustomization_keys_are_case_insensitive() -> None:
    (content,) = parse_documents("NAMEPREFIX: a\nResources: [{X: 1}]\nMine: 1", "kustomization.yaml")
    assert kustomization_form.normalize_keys(content).to_python() == {
        "namePrefix": "a",
        "resources": [{"X": 1}],
        "Mine": 1,
    }


@pytest.mark.parametrize(
    ("text", "line", "said"),
    [
        ("resources: [a]\nkind: Kustomisation", 2, "kind is 'Kustomisation', expected Kustomization or Component"),
        (
            f"resources: [a]\nkind: Component\napiVersion: {V1BETA1}",
            3,
            f"apiVersion is '{V1BETA1}', expected {V1ALPHA1} for a Component",
        ),
        (
            f"resources: [a]\napiVersion: {V1ALPHA1}",
            2,
            f"apiVersion is '{V1ALPHA1}', expected {V1BETA1} for a Kustomization",
        ),
        ("---\napiVersion: ''\nkind: Kustomization\nresources: null", 2, "is empty"),
        ("resources: [a]\nresource: [a]", 2, "resource is not a field of a kustomization"),
        ("resources: [a]\nimages:\n- nam: x", 3, "images.nam is not a field of a kustomization"),
        ("resources: [a]\npatches:\n- path: p\n  target: {kind: 5}", 4, "patches.target.kind is 5, expected text"),
        ("resources: a", 1, "resources is not a list"),
        ("resources:\n- [a]", 2, "resources is a list, expected text"),
        ("resources: [a]\nreplicas: [{name: x, count: true}]", 2, "replicas.count is True, expected a whole number"),
        ("resources: [a]\nreplicas: [{name: x, count: '2'}]", 2, "replicas.count is '2', expected a whole number"),
        ("resources: [a]\ngeneratorOptions: {immutable: 1}", 2, "generatorOptions.immutable is 1, expected true or false"),
        ("resources: [a]\ncommonLabels: [a]", 2, "commonLabels is a list, expected a mapping of text to text"),
        ("resources: [a]\ncommonLabels: {a: 1}", 2, "commonLabels is a mapping, expected a mapping of text to text"),
        ("resources: [a]\nmetadata: x", 2, "metadata is 'x', expected a mapping"),
        (f"resources: [a]\nnamespace: {LONG}", 2, f"namespace is {LONG[:60]}, expected text"),
    ],
)  # fmt: skip
def test_invalid_kustomization_field_is_reported_at_its_line(text: str, line: int, said: str) -> None:
    assert problems(text) == [(line, said)]

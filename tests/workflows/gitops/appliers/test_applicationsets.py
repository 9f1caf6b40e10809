"""The Applications that an ApplicationSet's template generates: their names, folders, clusters and
unresolved values.
"""

from pathlib import Path

import pytest

from tests.support.verify.trees import REPOSITORY
from tests.workflows.gitops.appliers.test_generators import POOL, THING, made, tree_of


def source(path: str = "argocd", more: str = "") -> str:
    return f"{{repoURL: '{REPOSITORY}', path: '{path}'{more}}}"


BOTH = "{list: {elements: [{at: a}]}}, {list: {elements: [{at: b}]}}"
TEMPLATES: dict[str, tuple[str, str, list[str]]] = {
    "named-as-the-set": (BOTH, "{spec: {source: {path: 'sites/{{.at}}'}}}", ["all sites/a", "all sites/b"]),
    "to-clusters": (
        BOTH,
        "{metadata: {name: 'x-{{.at}}'}, spec: {source: {path: sites/a}, destination: {name: '{{.at}}'}}}",
        ["x-a sites/a a", "x-b sites/a b"],
    ),
    "every-folder-that-fits": (
        "{clusters: {}}",
        "{metadata: {name: x}, spec: {source: {path: 'sites/{{.name}}'}, destination: {server: '{{.server}}'}}}",
        ["x sites/a {{.server}} sites/a of all", "x sites/b {{.server}} sites/b of all"],
    ),
    "of-the-second-source": (
        "{clusters: {}}",
        "{metadata: {name: x}, spec: {sources: [{ref: x}, {path: '{{.name}}/b'}]}}",
        ["x sites/b"],
    ),
    "to-every-cluster": (
        "{clusters: {}}",
        "{metadata: {name: x}, spec: {source: {path: sites/a}, destination: {server: '{{.server}}'}}}",
        ["x sites/a {{.server}} x of all"],
    ),
    "no-folder-fits": ("{clusters: {}}", "{metadata: {name: x}, spec: {source: {path: 'x/{{.name}}'}}}", ["x ."]),
    "own-template": (
        "{list: {elements: [{at: a}], template: {metadata: {name: own}, "
        "spec: {source: {path: '', ref: x}, destination: {name: there}}}}}",
        "{metadata: {name: x}, spec: {source: {path: 'sites/{{.at}}'}, destination: }}",
        ["own sites/a there"],
    ),
    "without-one": (BOTH, "", []),
}


@pytest.mark.parametrize("case", TEMPLATES)
def test_application_set_template_sets_the_name_folder_and_destination_of_each_application(
    case: str, tmp_path: Path
) -> None:
    generator, template, expected = TEMPLATES[case]
    applications = made(tree_of(tmp_path, generator, template))
    shown = [
        (each.display_name.removeprefix("Application "), each.folder, *each.destination_cluster_id.split())
        for each in applications
    ]
    assert [" ".join(each).replace(f"{tmp_path}/", "") for each in shown] == expected


@pytest.mark.parametrize(
    ("options", "more", "expected"),
    [
        ("", "", []),
        (", kustomize: {namePrefix: x-}", "", []),
        (", kustomize: {namePrefix: '{{.name}}-'}", "", ["kustomize"]),
        (", directory: {recurse: '{{.x}}'}, plugin: {name: '{{.x}}'}", "", ["directory", "plugin"]),
        (", helm: {values: '{{.x}}'}", "  templatePatch: x\n", ["helm", "templatePatch"]),
    ],
)
@pytest.mark.parametrize("several", [True, False])
def test_unresolved_template_variable_is_an_error_only_if_the_application_deploys_cluster_api_objects(
    options: str, more: str, expected: list[str], several: bool, tmp_path: Path
) -> None:
    """Source options that contain unresolved template variables are ignored when the source's objects are validated."""
    one = source("lab", options)
    template = f"{{metadata: {{name: x}}, spec: {{{f'sources: [{one}]' if several else f'source: {one}'}}}}}"
    files = {"lab/kustomization.yaml": "resources: [x.yaml]\n", "lab/x.yaml": POOL}
    (application,) = made(tree_of(tmp_path, "{clusters: {}}", template, more, files))
    assert [each.name for each in application.objects] == ["x-x" if "x-" in options else "x"]
    said = [each for each in application.findings if each.rule == "unread"]
    assert [each.description.split()[0] for each in said] == expected
    assert {each.next_command for each in said} <= {f"argocd appset generate {tmp_path}/argocd/set.yaml"}
    harmless = tree_of(tmp_path, "{clusters: {}}", template, more, {"lab/x.yaml": THING})
    assert [each.findings for each in made(harmless)] == [[]]


def test_generated_application_is_attributed_to_the_file_of_its_applicationset(tmp_path: Path) -> None:
    template = f"{{metadata: {{namespace: argocd}}, spec: {{source: {source()}}}}}"
    (application,) = made(tree_of(tmp_path, "{clusters: {}}", template))
    assert application.manifest
    assert (str(application.manifest), application.manifest.group) == ("Application argocd/all", "argoproj.io")
    assert (application.generated_app_id, application.manifest.file_path) == ("all", f"{tmp_path}/argocd/set.yaml")


PATCHED = """
    spec:
      source:
        path: lab
        kustomize:
          patches:
          - patch: |
              apiVersion: cluster.x-k8s.io/v1beta2
              kind: Cluster
              metadata: {name: x}
              spec: {a: '{{.at}}'}
"""


def test_templated_patch_keeps_its_source_line_numbers(tmp_path: Path) -> None:
    files = {"lab/kustomization.yaml": "resources: [x.yaml]\n", "lab/x.yaml": POOL}
    (application,) = made(tree_of(tmp_path, "{list: {elements: [{at: b}]}}", PATCHED, files=files))
    (item,) = application.objects
    lines = (tmp_path / "argocd/set.yaml").read_text().splitlines()
    assert (item.root.text("spec", "a"), lines[item.place("spec", "a").line - 1].strip()) == (
        "b",
        "spec: {a: '{{.at}}'}",
    )

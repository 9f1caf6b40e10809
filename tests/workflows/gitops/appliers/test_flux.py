"""What a Flux Kustomization applies: its source, its files, its transformations and its target cluster."""

from pathlib import Path

import pytest

from tests.support.verify.trees import REPOSITORY, flux, line_at, loaded, unfolded
from tests.workflows.gitops.appliers.test_applications import shown
from tests.workflows.gitops.appliers.test_generators import POOL, THING, made

LAB = {"lab/a.yaml": THING}
OTHER = "https://example.org/other"


def repository(name: str, url: str, ref: str = "{branch: main}", kind: str = "GitRepository") -> str:
    head = f"---\napiVersion: source.toolkit.fluxcd.io/v1\nkind: {kind}\nmetadata: {{name: {name}}}\n"
    return f"{head}spec: {{url: '{url}', ref: {ref}}}\n"


def source(name: str, kind: str = "GitRepository") -> str:
    return f"kind: {kind}, name: {name}"


@pytest.mark.parametrize(
    ("more", "namespace", "realm"),
    [
        ("", "", ""),
        (", targetNamespace: a", "a", ""),
        (", kubeConfig: {secretRef: {name: north}}", "", "flux-system/north"),
        (", kubeConfig: {configMapRef: {name: south}}", "", "flux-system/south"),
    ],
)
@pytest.mark.parametrize("path", ["./lab", "gone"])
def test_target_namespace_and_kubeconfig_fields_determine_where_a_flux_kustomization_applies_objects(
    path: str, more: str, namespace: str, realm: str, tmp_path: Path
) -> None:
    (found,) = made(loaded(tmp_path, LAB | {"by.yaml": flux("x", path, more)}))
    assert (found.display_name, found.default_namespace, found.destination_cluster_id.strip()) == (
        "Kustomization x",
        namespace,
        realm,
    )
    assert (str(found.manifest), found.gitops_engine) == ("Kustomization flux-system/x", "Flux")


OURS: dict[str, tuple[str, str, bool]] = {
    "no-source": (flux("x", "./lab", source=""), "", True),
    "flux-system": (flux("x", "./lab"), "", True),
    "the-whole-of-flux-system": (flux("x", ""), "", True),
    "by-its-path": (flux("x", "./lab", source=source("y")), "", True),
    "by-its-path-in-an-artifact": (flux("x", "./lab", source=source("y", "OCIRepository")), "", True),
    "the-whole-of-another": (flux("x", "./", source=source("y")), "", False),
    "the-whole-of-one-with-a-path-of-ours": (
        flux("x", "", source=source("y")),
        flux("z", "./lab", source=source("y")),
        True,
    ),
    "the-whole-of-one-with-a-path-of-others": (
        flux("x", "", source=source("y")),
        flux("z", "./gone", source=source("y")) + flux("z", "./lab") + flux("z", "", source=source("y")),
        False,
    ),
    "the-whole-of-an-artifact": (
        flux("x", "", source=source("y", "OCIRepository")),
        flux("z", "./lab", source=source("y", "OCIRepository")),
        False,
    ),
    "of-another-address": (
        flux("x", "./lab", source=source("y")),
        repository("flux-system", REPOSITORY) + repository("y", OTHER),
        False,
    ),
    "of-the-same-address": (
        flux("x", "./lab", source=source("y")),
        repository("flux-system", REPOSITORY) + repository("y", REPOSITORY),
        True,
    ),
    "of-some-address": (flux("x", "./lab", source=source("y")), repository("y", OTHER), True),
}


@pytest.mark.parametrize("case", OURS)
def test_verify_infers_from_name_path_or_url_whether_a_flux_source_is_the_repository_being_verified(
    case: str, tmp_path: Path
) -> None:
    """The repository has no git remote here, so the match must be inferred from the Flux objects alone."""
    by, more, ours = OURS[case]
    tree = loaded(tmp_path, LAB | {"by/x.yaml": by, "by/more.yaml": more})
    found = next(each for each in made(tree) if each.display_name == "Kustomization x")
    assert bool(found.builds) is ours
    assert any(each.referrer.name == "x" for each in tree.external_sources) is not ours


@pytest.mark.parametrize(
    ("name", "url", "ours"),
    [
        ("flux-system", REPOSITORY, True),
        ("flux-system", OTHER, False),
        ("y", "ssh://git@git.example.org/lab", True),
        ("y", OTHER, False),
    ],
)
def test_verify_builds_a_flux_kustomization_only_if_its_source_url_matches_the_local_git_remote(
    name: str, url: str, ours: bool, tmp_path: Path
) -> None:
    by = flux("x", "./lab", source=source(name)) + repository(name, url) + repository("same", REPOSITORY)
    (found,) = made(loaded(tmp_path, LAB | {"by.yaml": by}, [REPOSITORY]))
    assert bool(found.builds) is ours


CLONED = f"git clone -- {REPOSITORY} "
ELSEWHERE: dict[str, tuple[str, list[str], list[str]]] = {
    "no-such-path": (flux("x", "./gone") + repository("flux-system", REPOSITORY), ["build by.yaml ./gone is not in this repository, must be: nothing is applied from there"], []),
    "of-a-tag": (flux("x", "./gone") + repository("flux-system", REPOSITORY, "{tag: v1}"), [], ["./gone of GitRepository flux-system", CLONED]),
    "of-a-commit": (flux("x", "./gone") + repository("flux-system", REPOSITORY, "{commit: a1}"), [], ["./gone of GitRepository flux-system", CLONED]),
    "of-a-version": (flux("x", "./gone") + repository("flux-system", REPOSITORY, "{semver: '*'}"), [], ["./gone of GitRepository flux-system", CLONED]),
    "of-a-reference": (flux("x", "./gone") + repository("flux-system", REPOSITORY, "{name: refs/x}"), [], ["./gone of GitRepository flux-system", CLONED]),
    "of-no-source": (flux("x", "./gone", source=""), [], ["./gone of another source", "flux --namespace flux-system tree kustomization x"]),
    "of-an-artifact": (
        flux("x", "", source=source("y", "OCIRepository")).replace("flux-system", "a") + repository("y", "oci://x", kind="OCIRepository"),
        [],
        [". of OCIRepository y", "flux --namespace a tree kustomization x"],
    ),
    "of-no-namespace": (flux("--x", "./gone").replace(", namespace: flux-system", ""), [], ["./gone of GitRepository flux-system", "flux --namespace flux-system tree kustomization KUSTOMIZATION"]),
    "of-a-strange-namespace": (flux("x", "./gone").replace("namespace: flux-system", "namespace: $a"), [], ["./gone of GitRepository flux-system", "flux --namespace NAMESPACE tree kustomization x"]),
}  # fmt: skip


@pytest.mark.parametrize("case", ELSEWHERE)
def test_missing_flux_path_is_an_error_only_if_the_source_is_a_branch_of_this_repository(
    case: str, tmp_path: Path
) -> None:
    by, problems, elsewhere = ELSEWHERE[case]
    tree = loaded(tmp_path, LAB | {"by.yaml": by}, [REPOSITORY])
    assert shown(made(tree)[0].findings, tmp_path) == problems
    assert [each.description for each in tree.external_sources] == elsewhere[:1]
    assert all(
        each.next_command.removeprefix("built=$(mktemp -d) && ").startswith(elsewhere[1])
        for each in tree.external_sources
    )


@pytest.mark.parametrize("at", ["lab/", ""])
def test_generated_kustomization_includes_yaml_files_and_kustomized_subfolders(at: str, tmp_path: Path) -> None:
    names = (
        "a.yaml",
        ".sops.yaml",
        "b.yml",
        "c.json",
        "in/c.yaml",
        "k/d.yaml",
        "k/not.yaml",
        "k/in/k/e.yaml",
        "k/in/f.yaml",
    )
    files = {f"{at}{each}": THING.replace("x}", f"{Path(each).stem}}}") for each in names}
    files |= {f"{at}k/kustomization.yaml": "resources: [d.yaml]\n"}
    files |= {f"{at}k/in/kustomization.yaml": "resources: [f.yaml]\n"}
    (found,) = made(loaded(tmp_path, files | {"by.yaml": flux("x", f"./{at}")}))
    assert sorted(each.name for each in found.objects if each.kind == "ConfigMap") == ["a", "b", "c", "d"]
    assert found.findings == []


PATCH = "{target: {kind: Cluster}, patch: '- {op: add, path: /spec, value: {a: 1}}'}"
HEAD = POOL.strip().replace("\n", ", ")
WRITTEN: dict[str, tuple[str, str]] = {
    "nothing": ("", "x"),
    "names": (", namePrefix: a-, nameSuffix: -b", "a-x-b"),
    "namespace": (", targetNamespace: n", "n/x"),
    "patches": (f", patches: [{PATCH}]", "x {'a': 1}"),
    "old-patches": (", patchesJson6902: [{target: {kind: Cluster, name: x}, patch: [{op: add, path: /spec, value: {a: 2}}]}]", "x {'a': 2}"),
    "both-patches": (f", patches: [{PATCH}], patchesStrategicMerge: [{{{HEAD}, spec: {{a: 3, b: 4}}}}]", "x {'a': 3, 'b': 4}"),
    "components": (", components: [../part]", "x-1"),
    "missing-components": (", components: [../gone, ../part], ignoreMissingComponents: true", "x-1"),
    "labels": (", commonMetadata: {labels: {l: m}, annotations: {a: b}}", "x m b"),
}  # fmt: skip


@pytest.mark.parametrize("kustomized", [True, False])
@pytest.mark.parametrize("case", WRITTEN)
def test_flux_kustomization_applies_its_name_prefix_suffix_patches_components_and_metadata(
    case: str, kustomized: bool, tmp_path: Path
) -> None:
    more, expected = WRITTEN[case]
    files = {"lab/a.yaml": POOL, "part/kustomization.yaml": "kind: Component\nnameSuffix: '-1'\n"}
    files |= {"lab/kustomization.yaml": "resources: [a.yaml]\n"} if kustomized else {}
    (found,) = made(loaded(tmp_path, files | {"by.yaml": flux("x", "./lab", more)}))
    (item,) = found.objects
    marks = [item.label("l"), mark.value if (mark := item.annotation_node("a")) else ""]
    spec = item.root.at("spec")
    shown_ = [str(item).removeprefix("Cluster "), *([str(spec.to_python())] if spec else []), *filter(None, marks)]
    assert (" ".join(shown_), found.findings) == (expected, [])


def test_finding_for_an_unsupported_kustomize_feature_suggests_flux_build_command(tmp_path: Path) -> None:
    """The finding suggests `flux build`, because `kustomize build` would omit the changes that Flux adds."""
    files = {"lab/kustomization.yaml": "resources: [a.yaml]\nvars: [{name: x}]\n", "lab/a.yaml": POOL}
    (found,) = made(loaded(tmp_path, files | {"by.yaml": flux("x", "./lab", ", namePrefix: a-")}))
    assert [f"flux build kustomization x --path {tmp_path}/lab >" in each.next_command for each in found.findings] == [
        True
    ]


LINES = """
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: x}
spec:
  sourceRef: {kind: GitRepository, name: flux-system}
  path: ./lab
  postBuild:
    substitute: {B: 3}
    substituteFrom:
    - {kind: Secret, name: s}
    - {kind: ConfigMap, name: c}
"""


def test_flux_build_and_variable_substitution_problems_are_reported_with_their_source_location(tmp_path: Path) -> None:
    text = POOL + "spec: {a: '${A:=1}', b: '${B:=2}', c: '${C.D}'}\n"
    (found,) = made(loaded(tmp_path, {"lab/a.yaml": text, "lab/values.yaml": "a: 1\n", "by.yaml": LINES}))
    assert found.objects[0].plain_data["spec"] == {"a": 1, "b": 3, "c": "${C.D}"}
    assert shown(found.findings, tmp_path) == [
        "build lab/values.yaml has no kind, and is in `resources` at by.yaml:7",
        "build lab/a.yaml `${` starts no valid variable, so Flux fails; write `$${`, or turn substitution off for the object",
        "unread by.yaml A may come from Secret s, ConfigMap c, which verify does not read",
    ]
    unread = found.findings[2]
    assert (str(unread.severity), unread.place.line) == ("warning", 10)
    assert "flux build kustomization x" in unread.next_command


@pytest.mark.parametrize(
    ("more", "line"), [("", "sourceRef:"), (repository("flux-system", REPOSITORY), "path: ./gone")]
)
def test_missing_source_or_path_of_a_flux_kustomization_is_reported_at_its_line(
    more: str, line: str, tmp_path: Path
) -> None:
    tree = loaded(tmp_path, {"by.yaml": unfolded(flux("x", "./gone") + more)}, [REPOSITORY])
    places = [each.place for each in made(tree)[0].findings] + [each.node.place for each in tree.external_sources]
    assert list(map(line_at, places)) == [line]

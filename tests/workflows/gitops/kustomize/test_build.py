"""Tests of `Build`, the result of a kustomize build: merging sub-builds, recording problems, and the command suggested
for each problem.
"""

import pytest

from guards.shared.located import SourceLocation, YamlNode, to_node
from workflows.gitops.findings import Severity, VerifyFinding, build_and_verify_command
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.merge import KustomizeError, MissingTarget
from workflows.gitops.kustomize.transforms import NamespaceOverride
from workflows.gitops.objects import Object

FILE = "lab/kustomization.yaml"
HERE = SourceLocation(FILE, 3)
POOL = Object(to_node({"kind": "Pool", "metadata": {"name": "x"}}, HERE))


def part(name: str) -> Build:
    """Return a sample `Build` for the folder `name`, with one entry in each of its collections."""
    build = Build(
        name,
        [POOL],
        [Object(POOL.root)],
        [NamespaceOverride(POOL, YamlNode("lab", HERE))],
        kustomize_folders={name},
        file_paths={f"{name}/x.yaml"},
    )
    build.add_error(SourceLocation(f"{name}/x.yaml", 1), "is empty")
    return build


def test_errors_in_a_kustomize_base_are_reported_once_even_if_the_base_is_included_twice() -> None:
    """Two kustomizations include the same base, and a third includes both of them."""
    base, left, right, whole = (part(name) for name in ("base", "left", "right", "whole"))
    left.merge_details(base)
    right.merge_details(base)
    whole.merge_details(left)
    whole.merge_details(right)
    assert [each.place.path for each in whole.findings] == [
        f"{name}/x.yaml" for name in ("whole", "left", "base", "right")
    ]
    assert [len(each) for each in (whole.namespace_overrides, whole.ksops_generators, whole.objects)] == [4, 4, 1]
    assert whole.kustomize_folders == {"base", "left", "right", "whole"}
    assert whole.file_paths == {f"{name}/x.yaml" for name in whole.kustomize_folders}


@pytest.mark.parametrize("partial", [(True, False), (False, True), (False, False), (True, True)])
def test_build_is_marked_incomplete_if_any_included_build_is_incomplete(partial: tuple[bool, bool]) -> None:
    whole, other = (Build("x", is_partial=each) for each in partial)
    whole.merge_details(other)
    assert whole.is_partial is any(partial)


@pytest.mark.parametrize(
    ("place", "prints", "command"),
    [
        (HERE, "", "kustomize build lab"),
        (HERE, "helm template lab", f"${{EDITOR:-vi}} +3 {FILE}"),
        (SourceLocation("apps/lab.yaml", 9), "", "${EDITOR:-vi} +9 apps/lab.yaml"),
        (SourceLocation("apps/lab.yaml", 9), "helm template lab", "${EDITOR:-vi} +9 apps/lab.yaml"),
    ],
)
def test_build_error_suggests_kustomize_build_or_an_editor_command(
    place: SourceLocation, prints: str, command: str
) -> None:
    build = Build("lab", file_paths={FILE}, build_command=prints)
    build.add_error(place, "is empty")
    assert build.findings == [VerifyFinding("build", Severity.ERROR, place, place.path, "is empty", command)]


@pytest.mark.parametrize("prints", ["", "helm template lab"])
@pytest.mark.parametrize("level", Severity)
def test_finding_for_unverifiable_content_suggests_a_command_to_render_and_verify_it(
    level: Severity, prints: str
) -> None:
    """An `unread` warning means that external objects were not loaded, so it marks the build as
    incomplete (`partial`).
    """
    build = Build("lab", build_command=prints)
    build.add_unsupported_feature(HERE, "is a chart", level)
    command = build_and_verify_command(prints or "kustomize build lab")
    assert build.findings == [VerifyFinding("unread", level, HERE, FILE, "is a chart", command)]
    assert build.is_partial is (level is Severity.WARNING)
    build.add_unsupported_feature(HERE, "may change it")
    assert (build.findings[1].severity, build.is_partial) == (Severity.ERROR, level is Severity.WARNING)


@pytest.mark.parametrize(
    ("partial", "error", "said"),
    [
        (False, MissingTarget("there is no Pool x"), ["there is no Pool x", "the patch: there is no Pool x"]),
        (True, MissingTarget("there is no Pool x"), []),
        (True, KustomizeError("two objects"), ["two objects", "the patch: two objects"]),
    ],
)
def test_missing_patch_target_is_not_reported_if_some_of_the_builds_sources_were_not_read(
    partial: bool, error: KustomizeError, said: list[str]
) -> None:
    build = Build("lab", is_partial=partial)
    build.add_kustomize_error(HERE, error)
    build.add_kustomize_error(HERE, error, "the patch: ")
    assert [(each.place, each.description) for each in build.findings] == [(HERE, text) for text in said]

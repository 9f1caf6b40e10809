"""Tests of `verify` on realistic GitOps repository fixtures: valid ones give only their expected findings, and each
deliberately broken variant is reported at the broken line.
"""

from pathlib import Path

import pytest

from tests.support.verify.layout import LAYOUTS
from tests.support.verify.trees import committed
from workflows.gitops.findings import RULES, VerifyFinding
from workflows.gitops.judgement import NOT_APPLIED_SUFFIX
from workflows.gitops.verification import verify_folder

OF_ANY_LAYOUT = {
    "minor-skip",
    "downgrade",
    "version-skew",
    "missing-image",
    "removed-flag",
    "provider-version",
    "no-effect",
}
"""These read the same objects as `talos-version`. tests/guards/judge covers them."""
OF_A_REMOVAL = {"missing-template", "teardown"}
"""A variant only changes lines. test_templates.py and test_teardown.py cover these rules."""
OF_THE_CONFIG_FILE = {"cluster-name", "export", "gate", "no-window", "protect", "safeguard", "storage-setup"}
"""The layouts have none. 

test_uncovered.py, test_exported.py, test_one_judge.py and holding/test_gaps.py cover these rules.
"""
TWINS = [(layout.name, twin) for layout in LAYOUTS.values() for twin in layout.twins]
"""Each fixture repository (layout) with each of its broken variants."""
DIAGONAL = [
    ("applicationset", "build"),
    ("kustomize", "control-plane-size.component"),
    ("sources", "health-check"),
    ("patches", "health-override"),
    ("clusters", "immutable.patch"),
    ("applicationset", "lock.none"),
    ("sources", "malformed.replicas"),
    ("clusters", "max-surge.absent"),
    ("topology", "max-unavailable.two"),
    ("monorepo", "md-upsert.renamed"),
    ("plain", "namespace"),
    ("oci", "not-yaml"),
    ("flux", "parallel-deployments"),
    ("helmrelease", "plaintext-secret"),
    ("oci", "reference.infrastructure"),
    ("single", "secret-build.options"),
    ("patches", "strategy.sm"),
    ("topology", "talos-patch"),
    ("plain", "talos-version"),
    ("helmrelease", "twice"),
    ("kustomize", "unlisted"),
    ("single", "unread"),
    ("flux", "waves.depends-on"),
    ("monorepo", "waves.same"),
]
"""The pairs in which every rule and every layout occurs."""


def found(folder: Path, monkeypatch: pytest.MonkeyPatch, where: str = ".") -> tuple[VerifyFinding, ...]:
    monkeypatch.chdir(folder)
    return verify_folder(where).findings


@pytest.mark.parametrize("name", LAYOUTS)
@pytest.mark.thorough
def test_valid_example_repository_gives_only_its_expected_findings(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    findings = found(LAYOUTS[name].written(tmp_path), monkeypatch)
    assert {(each.rule, each.place.path, each.place.line) for each in findings} == LAYOUTS[name].known


@pytest.mark.deep
@pytest.mark.parametrize("name", LAYOUTS)
def test_unchanged_manifests_give_no_immutable_field_or_parallel_rollout_findings(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An unrelated file is added, because `verify` skips the comparison with git if nothing at all has changed."""
    committed(LAYOUTS[name].written(tmp_path))
    (tmp_path / "notes.yaml").write_text("a: 1\n")
    rules = {each.rule for each in found(tmp_path, monkeypatch)}
    assert not rules & {"immutable", "parallel-deployments", "teardown"}


@pytest.mark.parametrize("name", LAYOUTS)
def test_each_example_repository_has_a_broken_variant_for_every_verify_rule(name: str) -> None:
    assert {
        twin.partition(".")[0] for twin in LAYOUTS[name].twins
    } == RULES.keys() - OF_ANY_LAYOUT - OF_A_REMOVAL - OF_THE_CONFIG_FILE


EDIT = "${EDITOR:-vi} +"
VERIFY = "built=$(mktemp -d) && "
SELF_MANAGED = {"applicationset", "monorepo", "single", "sources", "topology"}
"""The layouts in which Argo CD applies its own argocd-cm, so that a sync could undo a patch by kubectl."""
NEXT = {
    "build": ("kustomize build ", EDIT),
    "health-override": "kubectl -n argocd patch configmap argocd-cm --patch-file ",
    **dict.fromkeys(("health-override.checks", "health-override.wait"), EDIT),
    **dict.fromkeys(("immutable", "parallel-deployments"), "git diff HEAD -- "),
    **dict.fromkeys(("lock", "md-upsert"), "capi-rollout export"),
    **dict.fromkeys(
        ("secret-build.options", "secret-build.unseen"), "kustomize build --enable-alpha-plugins --enable-exec "
    ),
    "plaintext-secret": (EDIT, "sops --encrypt --encrypted-regex "),
    "unread": VERIFY,
    "unread.class": "capi-rollout plan --cluster ",
}
"""The expected start of the command that a finding suggests, by rule or broken variant.

Others suggest an editor command.
"""
WARNINGS = {
    "health-check",
    "secret-build.unseen",
    "talos-version.old",
    "unlisted",
    "unread.class",
    "unread.flux",
    "unread.remote",
}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "twin"),
    [*DIAGONAL, *(pytest.param(*pair, marks=pytest.mark.deep) for pair in TWINS if pair not in DIAGONAL)],
)
def test_each_deliberately_broken_example_repository_is_reported_at_the_broken_line(
    name: str, twin: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rule = twin.partition(".")[0]
    layout = LAYOUTS[name]
    if rule in ("immutable", "parallel-deployments"):
        committed(layout.written(tmp_path))
    findings = found(layout.written(tmp_path, twin), monkeypatch)
    mine = [each for each in findings if each.rule == rule]
    places = sorted({(each.place.path, each.place.line) for each in mine})
    assert places == layout.expected(twin), "\n".join(map(str, findings))
    assert [each.description for each in mine if "None" in each.description] == []
    new = [each for each in mine if (rule, each.place.path, each.place.line) not in layout.known]
    command = next((NEXT[key] for key in (twin, rule) if key in NEXT), EDIT)
    if rule == "health-override" and name in SELF_MANAGED:
        command = EDIT
    assert [each.next_command for each in new if not each.next_command.startswith(command)] == []
    levels = {str(each.severity) for each in new if not each.description.endswith(NOT_APPLIED_SUFFIX)}
    assert levels <= {"warning" if twin in WARNINGS else "error"} or rule == "not-yaml"

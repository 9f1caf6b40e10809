"""Tests that `verify` warns when renaming a MachineDeployment makes Argo CD or Flux prune the old one."""

from pathlib import Path

import pytest

from tests.support.verify.pruning import ARGO, FLUX, RENAMED
from tests.support.verify.trees import CLUSTER, application, compared, line_of
from workflows.gitops.rules.pruned import OWNED_CLAUSE, PRUNED_CLAUSE

MARK = "  annotations:\n    "


def said(folder: Path, by: str, before: str, after: str) -> list[tuple[str, str, str]]:
    found = compared(folder, {"by.yaml": by, "lab/all.yaml": before}, {"lab/all.yaml": after})
    assert {(each.rule, each.next_command) for each in found} <= {
        ("parallel-deployments", f"git diff HEAD -- {folder}/lab/all.yaml")
    }
    return [(str(each.severity), line_of(each).strip(), each.description) for each in found]


@pytest.mark.parametrize(
    ("by", "line", "effect"), [(ARGO, "prune: true", OWNED_CLAUSE), (FLUX, "prune: true}", PRUNED_CLAUSE)]
)
def test_renaming_a_pool_gives_a_warning_about_what_flux_or_argo_cd_will_do_with_the_old_pool(
    by: str, line: str, effect: str, tmp_path: Path
) -> None:
    assert RENAMED != CLUSTER
    text = f"no longer applies MachineDeployment default/homelab-workers, {effect}"
    assert said(tmp_path, by, CLUSTER, RENAMED) == [("warning", line, text)]


@pytest.mark.parametrize(
    ("by", "mark"),
    [
        (ARGO.replace("true", "false"), ""),
        (application(source="path: lab"), ""),
        (ARGO, "argocd.argoproj.io/sync-options: Prune=false,Validate=false"),
        (FLUX, "kustomize.toolkit.fluxcd.io/prune: disabled"),
    ],
    ids=["off", "not said", "kept by Argo CD", "kept by Flux"],
)
def test_renamed_pool_gives_no_warning_if_pruning_is_disabled(by: str, mark: str, tmp_path: Path) -> None:
    marked = (text.replace(MARK, f"{MARK}{mark}\n    ") if mark else text for text in (CLUSTER, RENAMED))
    assert said(tmp_path, by, *marked) == []

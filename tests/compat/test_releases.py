"""Everything that users of a recorded release rely on still works. CONTRIBUTING.md shows how to record one."""

import json
from pathlib import Path

import pytest

from tests.compat.interface import Interface, breaks, collect, commands, describe, root_command

RELEASES = sorted(Path(__file__).with_name("releases").glob("*.json"))

ACCEPTED = {
    # The safeguards are the defaults.
    "config.backstop: lost default False",
    "config.controlPlaneProvider: lost default talos",
    "config.enforce: lost default False",
    "config.preconditions.allVolumes: lost default False",
    "config.preconditions.hosts: lost default False",
    "config.preconditions.images: lost default False",
    "config.preconditions.localVolumes: lost default False",
    "config.preconditions.nodeTest: lost default False",
    "config.preconditions.references: lost default False",
    "config.preconditions.workloads: lost default False",
    "config.protect: lost default False",
    "config.tryHooks: lost default False",
    "python workflows.Site: lost backstop=False",
    "python workflows.Site: lost controlPlaneProvider='talos'",
    "python workflows.Site: lost enforce=False",
    "python workflows.Site: lost protect=False",
    "python workflows.Site: lost tryHooks=False",
    # Remediation only reboots by default.
    "call hera_workflow_template: lost remediate=reboot-delete",
    "export WorkflowTemplate/capi-rollout-drill: lost remediate=reboot-delete",
    "export WorkflowTemplate/capi-rollout-orchestrator: lost remediate=reboot-delete",
    "export+enforce WorkflowTemplate/capi-rollout-drill: lost remediate=reboot-delete",
    "export+enforce WorkflowTemplate/capi-rollout-orchestrator: lost remediate=reboot-delete",
    "export+options WorkflowTemplate/capi-rollout-drill: lost remediate=reboot-delete",
    "export+options WorkflowTemplate/capi-rollout-orchestrator: lost remediate=reboot-delete",
    # There is one rule for stops. A migration ignores the key.
    "config.stopUntilSubmit: removed",
    "python workflows.Site: lost stopUntilSubmit",
    "python workflows.Site: lost stopUntilSubmit=False",
    # The gate holds a provider under any ServiceAccount. A migration drops the key.
    "config.clusters.controlPlaneServiceAccount: removed",
    "config.controlPlaneServiceAccount: removed",
    "python workflows.Site.service_account_of: removed",
    "python workflows.Site: lost controlPlaneServiceAccount",
    "python workflows.Site: lost controlPlaneServiceAccount=None",
    # No revert is inferred. A migration drops the keys.
    *(
        f"export+enforce CustomResourceDefinition/rolloutpermits.capi-rollout.github.io v1alpha1.status.workloads.{key}: removed"  # noqa: E501
        for key in ("controlPlaneReplaced", "oldTemplates")
    ),
    # It read like a selector, but consented to a wipe.
    "cli submit --machine: removed",
    # `protect` has one level.
    "python workflows.Site.is_strict: removed",
    # Rehearsals run under the gate, so these end with other exit codes.
    "rehearsals: lost all-in-place:3",
    "rehearsals: lost hands-off:4",
    "rehearsals: lost machine-paused:4",
    "rehearsals: lost scaled:3",
    "rehearsals: lost second-commit:0",
    "rehearsals: lost slow-nodes:3",
    "rehearsals: lost too-late-nodes:3",
}
"""The intended breaks. The changelog lists each."""


@pytest.mark.thorough
@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.stem)
def test_current_interface_is_backward_compatible_with_each_recorded_release(
    release: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    released = json.loads(release.read_text())
    configs = {name: released.pop(name) for name in ("rollout.yaml", "enforced.yaml") if name in released}
    names = [element.removeprefix("python ") for element in released if element.startswith("python ")]
    current = describe(Path(__file__).parents[2], configs, names, tmp_path)
    assert sorted(set(breaks(released, current)) - ACCEPTED) == []


@pytest.mark.parametrize("release", RELEASES, ids=lambda path: path.stem)
def test_compatibility_check_reports_a_removed_cli_flag_as_a_breaking_change(release: Path) -> None:
    released = {key: traits for key, traits in json.loads(release.read_text()).items() if key.startswith("cli")}
    root = root_command()
    export = root.commands["export"]
    export.params = [each for each in export.params if "--check" not in each.opts]
    assert set(breaks(released, collect(commands(root)))) - ACCEPTED == {"cli export --check: removed"}


@pytest.mark.parametrize(
    ("current", "expected"),
    [
        ({"f": ["a=1", "b=2", "requires c"], "g": ["requires d"]}, []),
        ({"f": ["a=1"]}, []),
        ({"f": ["a=2", "requires c"]}, ["f: lost a=1"]),
        ({"f": ["a=1", "requires b", "requires c"]}, ["f: now requires b"]),
    ],
)
def test_only_removals_and_new_required_arguments_count_as_breaking_interface_changes(
    current: Interface, expected: list[str]
) -> None:
    assert list(breaks({"f": ["a=1", "requires c"]}, current)) == expected

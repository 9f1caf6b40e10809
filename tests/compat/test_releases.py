"""Everything that users of a recorded release rely on still works. CONTRIBUTING.md shows how to record one."""

import json
from pathlib import Path

import pytest

from tests.compat.interface import Interface, breaks, collect, commands, describe, root_command

RELEASES = sorted(Path(__file__).with_name("releases").glob("*.json"))

ACCEPTED = {
    "cli verify --since: lost default HEAD",  # still HEAD, but no longer declared in the option
    "config.notify.urlSecret: removed",  # 5176d21 rejected any value but null, which is still accepted
    "config.notify{}: now requires receiver",  # `notify: {}` is still accepted
    "call hera_workflow: lost annotation capi-rollout/submitted-by",  # it named the author of every later run
    # Anybody could register that name. An export keeps it for a kustomization that matches on it.
    "config.image.name: lost default ghcr.io/capi-rollout/guards",
}
"""Known interface differences that are not breaking changes."""


@pytest.mark.thorough
@pytest.mark.filterwarnings("ignore:cluster default/homelab has a trigger")  # as the recorded configs do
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

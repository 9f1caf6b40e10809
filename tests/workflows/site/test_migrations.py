"""Keys of earlier formats of the config file."""

import pytest
import yaml

from workflows.exporter.overlay import render_overlay
from workflows.site import load

SHORTEST = {"image": {"tag": "1"}, "clusters": [{"name": "lab"}]}


def loaded(folder, **keys):
    (folder / "rollout.yaml").write_text(yaml.safe_dump(SHORTEST | keys))
    return load(folder / "rollout.yaml")


@pytest.mark.parametrize(("value", "notes"), [(True, 0), (False, 1)])
def test_the_key_of_the_stop_rule_is_ignored_with_a_note_if_it_was_false(tmp_path, value, notes):
    site = loaded(tmp_path, stopUntilSubmit=value)
    assert site.model_dump() == loaded(tmp_path).model_dump()
    assert ["stopUntilSubmit" in note for note in site.migration_notes] == [True] * notes


@pytest.mark.parametrize(
    "keys", [{"protect": True}, {"protect": False, "clusters": [{"name": "lab", "protect": True}]}]
)
@pytest.mark.thorough
def test_protect_strict_is_read_as_true(tmp_path, keys):
    files = render_overlay(loaded(tmp_path, **keys))
    assert files == render_overlay(loaded(tmp_path, protect="strict"))
    assert files != render_overlay(loaded(tmp_path, protect=False))

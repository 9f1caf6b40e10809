"""The key `drill` of a hook, and the value `dry_run` that comes with it."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.export.hooked import DRAIN, NOTIFY, by_name, written
from tests.workflows.manifests.hooks.test_hook_templates import BEFORE, mine, run
from workflows import SiteError

ECHO = "@script()\ndef hook(dry_run='own'): return f'<{dry_run}>'\n"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("more", "values", "expected"),
    [
        ({"drill": True}, {"dry_run": "true"}, "<true>\n"),
        ({"drill": True}, {}, "<>\n"),
        ({}, {}, "<own>\n"),
        ({"with": {"dry_run": "constant"}}, {}, "<constant>\n"),
    ],
)
def test_only_a_hook_that_opts_in_gets_dry_run(more: Any, values: Any, expected: str, tmp_path: Path) -> None:
    assert run(mine(tmp_path, ECHO, **more), **values).stdout == expected


def test_container_that_opts_in_gets_dry_run_as_a_variable(tmp_path: Path) -> None:
    found = by_name(written(tmp_path, {BEFORE: [NOTIFY | {"drill": True}]}))
    assert "ROLLOUT_DRY_RUN" in [each["name"] for each in found["hook-before-machine-notify"]["container"]["env"]]


@pytest.mark.parametrize(
    ("signature", "more", "cause"),
    [
        ("machine", {"drill": True}, "no parameter dry_run"),
        ("**values", {"drill": True}, "no parameter dry_run"),
        ("dry_run", {}, "only a hook with `drill: true`"),
        ("dry_run", {"drill": True, "with": {"dry_run": ""}}, "remove it from `with`"),
    ],
)
def test_key_and_parameter_must_agree(signature: str, more: Any, cause: str, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=cause):
        mine(tmp_path, f"@script()\ndef hook({signature}): pass\n", **more)


def test_template_ref_cannot_opt_in(tmp_path: Path) -> None:
    with pytest.raises(SiteError, match="never starts"):
        by_name(written(tmp_path, {BEFORE: [DRAIN | {"drill": True}]}))


def test_container_that_opts_in_cannot_override_the_variable(tmp_path: Path) -> None:
    container = {"image": "curl:8", "env": [{"name": "ROLLOUT_DRY_RUN", "value": "false"}]}
    with pytest.raises(SiteError, match="remove it from env"):
        by_name(written(tmp_path, {BEFORE: [NOTIFY | {"drill": True, "container": container}]}))

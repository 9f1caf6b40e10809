"""The CLI judges a cluster with the parameters that its runs use."""

import json

import pytest

from guards.kube.access import ROLLOUT_PERMIT
from tests.support.cli.enforced import FIRST, Enforced
from tests.support.cli.guarded import apply, supervise
from tests.support.simulator import permit_edits
from tests.support.status.world import RUN, parameters, run
from workflows.live.polling import merge_run_parameters
from workflows.live.run import parse_run

pytestmark = pytest.mark.thorough

HOOKS = json.dumps({"": {"afterMachine": ["rejoin"]}})


def test_status_lists_a_replacement_whose_after_machine_hook_has_not_succeeded(lab: Enforced) -> None:
    name = f"{FIRST}-1"
    lab.commit(FIRST)
    supervise(lab, 5, checks="")
    lab.person.drop_workflow(RUN)
    lab.person.advance(3600)
    apply(lab, hooks=HOOKS)
    stored = lab.person.list(ROLLOUT_PERMIT, "default", "", dict)[0]["status"]["replacements"]
    permit_edits.patch(lab.person, replacements={name: stored[name] | {"pending": [{"machine": name}]}})
    assert [each["name"] for each in lab.document("status")["gate"]["replacements"]] == [name]
    assert "[replacement]" in lab.cli("gate", "open", "--machine", f"{FIRST}-2", "--reason", "x", "--dry-run").stderr


def test_a_finished_run_does_not_hide_hooks_and_windows() -> None:
    asked, failed = parameters(hooks=HOOKS, windows="sat 22:00 6h UTC"), run("Failed")
    failed["metadata"] |= {"uid": "1", "creationTimestamp": "2026-01-01T00:00:00Z"}
    found = merge_run_parameters(asked, parse_run(failed))
    assert (found.hooks, found.windows) == (asked.hooks, asked.windows)

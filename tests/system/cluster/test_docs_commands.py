"""Tests that the `kubectl get` and `kubectl describe` commands in the docs are valid on a real API server."""

import re
import shlex

import pytest

from tests.system.cluster.support.management import ROOT, Management
from workflows.doctor.catalogue import CHECKS

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

QUESTION = re.compile(r"(?:^|`)(kubectl (?:-n \S+ )?(?:get|describe) [^`|#>\n]+)", re.MULTILINE)
ONLY_AN_EXAMPLE = re.compile(r"NotFound|doesn't have a resource type")


def test_every_kubectl_get_or_describe_command_in_the_docs_is_valid_on_a_real_api_server(
    management: Management,
) -> None:
    asked = {each.strip() for page in (ROOT / "docs").glob("*.md") for each in QUESTION.findall(page.read_text())}
    asked.update(check.inspect_command for check in CHECKS if QUESTION.fullmatch(check.inspect_command))
    assert len(asked) > 15
    answers = {each: management.run(*shlex.split(each), check=False) for each in sorted(asked)}
    refused = {each: answer.stderr for each, answer in answers.items() if answer.returncode}
    assert {each: why for each, why in refused.items() if not ONLY_AN_EXAMPLE.search(why)} == {}

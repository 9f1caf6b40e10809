"""`uninstall` stops the backstop first, and then looks for runs again."""

from unittest.mock import create_autospec

import pytest

from guards.kube.api.client import Client
from guards.kube.errors import Conflict
from tests.workflows.manifests.test_control_planes import site
from workflows.install import removal
from workflows.terminal.problem import CommandError


def test_run_that_the_last_pass_has_started_ends_uninstall():
    client = create_autospec(Client, instance=True)

    def listed(kind, namespace, labels, _read):
        names = {"CronWorkflow": ["capi-rollout-backstop"]}
        if namespace == "argo":
            names["RoleBinding"] = ["capi-rollout-run", "capi-rollout-backstop-run"]
        if "cron-workflow" in labels:
            names["Workflow"] = ["pass"]
        elif client.delete.called:
            names["Workflow"] = ["late"]
        return [{"namespace": namespace, "name": name} for name in names.get(kind.name, [])]

    client.list.side_effect = listed
    client.delete.side_effect = [Conflict("Argo has written the status"), None, None, None]
    with pytest.raises(CommandError, match="active run late"):
        removal._stop_backstop(client, site())
    deleted = [call.args[2] for call in client.delete.call_args_list]
    assert deleted == ["capi-rollout-backstop", "capi-rollout-backstop", "capi-rollout-backstop-run", "pass"]

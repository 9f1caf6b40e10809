"""`uninstall` stops the backstop first, looks for runs again, and deletes only its own clusters' Workflows."""

from unittest.mock import create_autospec

import pytest

from guards.kube.access import LEASE
from guards.kube.api.client import Client
from guards.kube.errors import Conflict, Forbidden, NotFound
from guards.shared.naming import drill_metadata
from tests.workflows.manifests.test_control_planes import site
from workflows.install import removal
from workflows.install.objects import ObjectReference
from workflows.live.batching import MAX_SINGLE_GETS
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


def test_rollout_permit_is_deleted_once_the_api_server_has_dropped_its_policy():
    client = create_autospec(Client, instance=True)
    permit = ObjectReference("capi-rollout.github.io/v1alpha1", "RolloutPermit", "default", "capi-rollout-a")
    client.delete.side_effect = [Forbidden("protected"), None]
    removal._delete_all(client, [permit])
    assert (client.delete.call_count, client.wait.call_count) == (2, 1)

    client.delete.side_effect = Forbidden("no such right")
    with pytest.raises(Forbidden):
        removal._delete_all(client, [permit])


@pytest.mark.thorough
def test_drill_of_a_namesake_in_another_namespace_is_kept():
    config = site()
    cluster = config.clusters[0]
    drills = [
        {"metadata": {"name": "ours", **drill_metadata(cluster.name, cluster.namespace)}},
        {"metadata": {"name": "theirs", **drill_metadata(cluster.name, "elsewhere")}},
        {"metadata": {"name": "untitled"}},
    ]

    def list_workflows(_kind, _namespace, labels, read):
        return [read(drill) for drill in drills] if labels == f"capi-rollout/drill={cluster.name}" else []

    client = create_autospec(Client, instance=True)
    client.list.side_effect = list_workflows
    assert [drill.name for drill in removal._list_runs_and_drills(client, config, cluster)] == ["ours"]


def test_objects_of_many_clusters_are_found_with_one_list(monkeypatch):
    config = site()
    clusters = [config.clusters[0].model_copy(update={"name": f"c{number}"}) for number in range(20)]
    monkeypatch.setattr(removal.objects, "list_exported", lambda _: [])
    lease = {"metadata": {"name": "capi-rollout-c19"}}
    client = create_autospec(Client, instance=True)
    client.discovered.return_value = LEASE
    client.get.side_effect = NotFound("absent")
    client.list.side_effect = lambda kind, *_: [lease] if kind == LEASE else []

    found = removal._list_other_objects(client, config.model_copy(update={"clusters": tuple(clusters)}))
    assert [reference.name for reference in found] == ["capi-rollout-c19"]
    assert client.get.call_count == MAX_SINGLE_GETS
    assert [call.args[0] for call in client.list.call_args_list].count(LEASE) == 1

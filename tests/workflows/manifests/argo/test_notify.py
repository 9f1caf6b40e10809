"""Exported notification settings: notifying steps mount the Secrets, and each cluster's runs use their own."""

from collections.abc import Callable
from typing import Any

import pytest

from guards.flags import read_parameters
from guards.parameters import Notify
from tests.workflows.manifests.reading import VERBS, part
from workflows.site import Site, SiteError, load

TEMPLATE = "argo-workflows/capi-rollout-workflowtemplate.yaml"


@pytest.fixture(scope="module")
def telling(rich_site: Site) -> Site:
    """Return a config that notifies by ntfy by default, and by Slack for the cluster `lab`."""
    document = rich_site.model_dump(by_alias=True)
    homelab, lab = document["clusters"]
    lab = lab | {"notify": {"receiver": "slack", "secret": "lab-slack"}}
    return Site.model_validate(document | {"clusters": [homelab, lab], "notify": {"receiver": "ntfy"}})


@pytest.fixture(scope="module")
def template(telling: Site, parsed: Callable[[Site], Any]) -> Any:
    return parsed(telling)[TEMPLATE][0]


@pytest.mark.thorough
def test_notifying_steps_mount_notification_secrets_as_optional(template: Any) -> None:
    for verb in VERBS:
        step = part(template, verb)
        secrets = {v["name"]: v["secret"] for v in step["volumes"] if v["name"].startswith("notify")}
        mounts = {m["name"]: m["mountPath"] for m in step["script"]["volumeMounts"] if m["name"] in secrets}
        assert [each["secretName"] for each in secrets.values()] == (
            [] if verb == "preflight" else ["capi-rollout-notify", "lab-slack"]
        )
        assert all(each["optional"] for each in secrets.values())
        assert list(mounts.values()) == [f"/var/run/capi-rollout/notify/{s['secretName']}" for s in secrets.values()]


@pytest.mark.parametrize(("cluster", "told"), [
    ("default/homelab", (Notify.NTFY, "capi-rollout-notify")),
    ("lab/lab", (Notify.SLACK, "lab-slack")),
    ("default/unknown", (Notify.NTFY, "capi-rollout-notify")),
])  # fmt: skip
@pytest.mark.thorough
def test_run_uses_its_clusters_notification_receiver_and_secret_or_else_the_top_level_ones(
    template: Any, cluster: str, told: tuple[Notify, str]
) -> None:
    inputs = {row["name"]: row["value"] for row in part(template, "workers")["inputs"]["parameters"]}
    namespace, name = cluster.split("/")
    found = read_parameters({"clusterNamespace": namespace, "clusterName": name, "siteValues": inputs["siteValues"]})
    assert (found.notify, found.notify_secret) == told


def test_clusters_with_notifications_disabled_need_no_secret(telling: Site) -> None:
    document = telling.model_dump(by_alias=True)
    quiet = [each | {"notify": {"receiver": "nobody"}} for each in document["clusters"]]
    assert Site.model_validate(document | {"clusters": quiet, "notify": None}).notify_secrets == ()


def test_unknown_receiver_in_the_config_file_raises_an_error_with_its_line_number(
    repository: Any, tmp_path: Any
) -> None:
    text = (repository / "tests/support/defaults/rollout.yaml").read_text()
    (tmp_path / "rollout.yaml").write_text(f"{text}notify: {{receiver: ntfi}}\n")
    with pytest.raises(SiteError, match=rf":{len(text.splitlines()) + 1}: notify.receiver: .*one of nobody, ntfy"):
        load(tmp_path / "rollout.yaml")

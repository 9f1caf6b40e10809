"""Drills, and the trials before a run's first permit, on the real controllers."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import yaml

import workflows
from ci.cluster import images, pods
from ci.cluster.settings import node_ip, pins
from guards.shared.workload_access import KUBECONFIGS_SECRET, storage_secret_name
from guards.storage.profile import STEP_READ_GRANTS, load_storage_profile
from tests.system.cluster.gate.support.drilled import OPTED_IN, hook
from tests.system.cluster.gate.support.lab import CLUSTER, CP, ENDED, WEB, Lab, NewLab
from tests.system.cluster.gate.support.provision import apply_export
from tests.system.cluster.gate.support.storage import CHECKED, set_storage
from tests.system.cluster.support.management import Management, Object, Run, wait_for
from tests.system.cluster.support.storage_steps import Steps

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

TALOSCTL = {"name": images.TALOSCTL, "tag": pins()["TALOSCTL_VERSION"]}
NO_IMAGE = {"name": "image", "container": {"image": "localhost/absent:1", "command": ["true"]}, "timeout": "45s"}


def configure(lab: Lab, **settings: object) -> None:
    lab.site.write_text(yaml.safe_dump(yaml.safe_load(lab.site.read_text()) | settings))
    workflows.export(lab.site, lab.site.parent)
    apply_export(lab.management, lab.site)


def drill(lab: Lab, code: int) -> dict[str, Object]:
    done = lab.management.workflows("drill", "--site", str(lab.site), "--timeout", "5m", "-o", "json")
    assert done.returncode == code, done.stdout + done.stderr
    print(done.stdout)
    assert "USER CODE RAN" not in lab.log()
    return {row["item"]: row for row in json.loads(done.stdout)["rows"]}


def own_python(management: Management) -> None:
    """Give the step image a second name, so that `export` cannot know its packages."""
    management.run(*pods.CTR, "images", "tag", "--force", management.image, "localhost/own-python:1")


@contextmanager
def receiver(lab: Lab) -> Iterator[list[Object]]:
    """Serve a webhook on the test cluster's node, store its URL in the default Secret, and yield what it receives."""
    received: list[Object] = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204)
            self.end_headers()

    with ThreadingHTTPServer((node_ip(), 0), Handler) as server:
        url = f"http://{node_ip()}:{server.server_port}/"
        lab.kubectl("create", "secret", "generic", "capi-rollout-notify", f"--from-literal=url={url}")
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield received
        finally:
            server.shutdown()


def test_drill_passes_then_names_each_broken_hook_with_which_a_run_removes_no_machine(new_lab: NewLab) -> None:
    pods.import_images([images.talosctl_archive()])
    no_shell = {"name": "no-shell", "container": {"image": "{name}:{tag}".format(**TALOSCTL), "command": ["/absent"]}}
    reference = {"name": "ops", "templateRef": {"name": "absent", "template": "absent"}}
    hooks = OPTED_IN | {"beforeRollout": [hook("destructive"), no_shell], "afterRollout": [reference]}
    lab = new_lab({CP: 1, WEB: 1}, settings=CHECKED | {"hooks": hooks, "preconditions": {"references": True}})
    set_storage(lab, "ok")
    leases = lab.management.list("leases", lab.namespace)

    rows = drill(lab, 0)
    assert {item: (row["result"], row["seen"].startswith("called")) for item, row in rows.items()} == {
        "cluster": ("good", False),
        "precondition references": ("good", False),
        "check storage": ("good", False),
        "notification": ("unknown", False),
        "beforeRollout hook destructive": ("good", False),
        "beforeRollout hook no-shell": ("good", False),
        "beforeMachine hook announce": ("good", True),
        "afterMachine hook confirm": ("good", True),
        "afterRollout hook ops": ("unknown", False),
    }
    assert lab.management.list("leases", lab.namespace) == leases
    assert lab.management.list("workflows", lab.namespace, "capi-rollout/cluster") == []
    for account, answer in (("drill", "no"), ("runner", "yes")):
        asked = ("update", f"rolloutpermits/capi-rollout-{CLUSTER}", "--subresource=status", "-n", lab.namespace)
        user = f"--as=system:serviceaccount:{lab.namespace}:capi-rollout-{account}"
        assert lab.management.run("kubectl", "auth", "can-i", *asked, user, check=False).stdout.strip() == answer

    own_python(lab.management)
    broken = [hook("lacks_a_package"), hook("lacks_a_secret", timeout="45s"), NO_IMAGE]
    configure(lab, tryHooks=True, hooks={"afterMachine": broken})
    lab.commit(1, WEB)
    run = lab.submit("workers")
    rows = drill(lab, 3)
    for name, cause in (
        ("lacks-a-package", "absent_package"),
        ("lacks-a-secret", "absent-token"),
        ("image", "absent:1"),
    ):
        row = rows[f"afterMachine hook {name}"]
        assert row["result"] == "bad", row
        assert cause in row["seen"], row
        assert row["next"], row
    lab.finish(run, 3, "hook")
    assert "afterMachine hook lacks-a-package: its image has no Python module absent_package" in run.message
    assert (lab.seen.grants, lab.seen.departures) == ([], [])


def test_run_whose_trials_pass_calls_each_hook_once_without_dry_run(new_lab: NewLab) -> None:
    pods.import_images([images.talosctl_archive()])
    settings = {"tryHooks": True, "hooks": OPTED_IN, "preconditions": {"talosctl": TALOSCTL}}
    lab = new_lab({CP: 1, WEB: 1}, settings=settings)
    result = workflows.drill(lab.site, timeout=300, kubeconfig=lab.management.kubeconfig)
    assert result, result
    assert "precondition talosctl" in {row.item for row in result.rows if row.result == "good"}
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.finish(run)
    assert len(lab.seen.departures) == 1
    assert lab.log(run).count("dry_run=") == 1
    assert "dry_run=true" not in lab.log(run)


def test_drill_from_the_argo_ui_notifies_and_neither_waits_for_a_run_nor_disturbs_it(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=CHECKED | {"notify": {"receiver": "webhook"}})
    set_storage(lab, "rebuilding")
    with receiver(lab) as received:
        lab.commit(1, WEB)
        run = lab.submit("workers")
        lab.reported(run, "rebuilding")

        def holders() -> list[str]:
            named = (each["spec"].get("holderIdentity") for each in lab.management.list("leases", lab.namespace))
            return sorted(filter(None, named))

        before = holders()
        assert before
        source = ("--from", "workflowtemplate/capi-rollout-drill", "-n", lab.namespace, "-o", "name")
        given = ("-p", f"clusterName={CLUSTER}", "-p", f"clusterNamespace={lab.namespace}")
        name = lab.management.run("argo", "submit", *source, *given).stdout.strip()
        tried = Run(lab.management, name, lab.namespace).ended()
        assert (tried.phase, run.phase, holders()) == ("Failed", "Running", before)
        assert "✖ check storage" in lab.log(tried)
        assert "✔ notification" in lab.log(tried)
        assert [name in json.dumps(each) for each in received].count(True) == 1
        for command in ("status", "runs"):
            said = lab.management.workflows(command, "--site", str(lab.site), "-o", "json").stdout
            assert run.name in said, said
            assert name not in said, said
        set_storage(lab, "ok")
        lab.finish(run)
    assert len(lab.seen.departures) == 1
    assert run.name in lab.cli("report")


def test_pod_that_is_not_scheduled_or_not_admitted_fails_by_name(new_lab: NewLab) -> None:
    unscheduled = hook("lacks_a_claim", timeout="20s")
    hooks = {"afterMachine": [hook("privileged"), unscheduled, hook("destructive")]}
    lab = new_lab({CP: 1, WEB: 1}, settings={"tryHooks": True, "hooks": hooks})
    lab.commit(1, WEB)
    run = lab.submit("workers")
    rows = drill(lab, 3)
    assert "violates PodSecurity" in rows["afterMachine hook privileged"]["seen"]
    assert "absent-claim" in rows["afterMachine hook lacks-a-claim"]["seen"]
    assert rows["afterMachine hook destructive"]["result"] == "good"
    lab.finish(run, 3, "hook")

    configure(lab, tryHooks=False, hooks={"beforeMachine": [hook("lacks_a_secret", timeout="20s", retries=0)]})
    run = lab.submit("workers")
    lab.finish(run, 3, "hook")
    assert "absent-token" in run.message

    configure(lab, hooks={"beforeMachine": [unscheduled]})
    run = lab.submit("workers")
    lab.printed(run, r"beforeMachine hook lacks-a-claim failed .*absent-claim.* stop ")
    lab.cli("stop")
    wait_for("the end of the run", lambda: run.phase in ENDED, 120, 2)
    assert (lab.seen.grants, lab.seen.departures) == ([], [])


def test_run_whose_talosctl_image_is_missing_fails_by_name(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1}, settings={"preconditions": {"talosctl": TALOSCTL | {"name": "localhost/absent"}}})
    run = lab.submit()
    assert "localhost/absent" in drill(lab, 3)["talosctl sidecar"]["seen"]
    lab.finish(run, 3)
    assert "talosctl sidecar" in run.message
    assert "localhost/absent" in run.message


def test_storage_steps_are_tried_with_only_the_read_only_kubeconfig(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings={"storage": [{"kind": "rook", "disks": "wiped"}]})
    row = drill(lab, 3)["afterMachine storage-rook"]
    assert row["result"] == "bad", row
    assert row["next"].startswith("capi-rollout connect"), row

    steps = Steps(lab.management, workflows.Site.load(lab.site))
    steps.store(KUBECONFIGS_SECRET, (*load_storage_profile(steps.entry).read_access_rules, *STEP_READ_GRANTS))
    row = drill(lab, 3)["afterMachine storage-rook"]  # the checks fail, as there is no Ceph
    assert row["result"] == "good", row
    assert "keeps nothing on the 2 Nodes" in row["seen"], row
    assert storage_secret_name(steps.entry.kind) not in lab.kubectl("get", "pods", "-o", "jsonpath={..spec.volumes}")

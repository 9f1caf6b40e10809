"""`explain` names a Workflow that holds the cluster's mutex and is no run."""

from tests.support.status.world import put, reader, run, world
from workflows.live.notices.runs import read_mutex_notices
from workflows.status.explain import build_advice

MUTEX = "capi-rollout/Mutex/default/homelab"


def job(name: str, mutex: str) -> dict:
    metadata = {"name": name, "namespace": "argo", "labels": {"workflows.argoproj.io/completed": "false"}}
    status = {
        "phase": "Running",
        "synchronization": {"mutex": {"holding": [{"mutex": mutex, "holder": f"argo/{name}"}]}},
    }
    return run() | {"metadata": metadata, "status": status}


def test_queued_run_names_the_holder_also_in_another_namespace() -> None:
    simulation = world("converged", 5)
    queued = run("Pending", message=f"Waiting for {MUTEX} lock", clusterName="homelab", clusterNamespace="default")
    queued["status"]["synchronization"] = {
        "mutex": {"waiting": [{"mutex": MUTEX, "holder": "ops/firmware/firmware-12"}]}
    }
    put(simulation, queued)
    found = build_advice(reader(simulation).poll())
    assert "ops/firmware," in found.headline
    assert [(each.command, each.loss) for each in found.remedies] == [
        ("argo get -n ops firmware", "nothing"),
        ("argo stop -n ops firmware", "safeguards"),
    ]


def test_without_a_run_only_the_holder_of_this_clusters_mutex_is_named() -> None:
    simulation = world("converged", 5)
    put(simulation, job("firmware", MUTEX))
    put(simulation, job("elsewhere", "capi-rollout/Mutex/lab/homelab"))
    (notice,) = read_mutex_notices(simulation, reader(simulation).poll())
    assert notice.commands[0] == "argo get -n argo firmware"

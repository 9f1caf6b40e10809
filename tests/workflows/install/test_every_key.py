"""Remove or falsify each key that `install` writes, and each safeguard's. None may cost a safeguard in silence."""

import copy
import json
import shutil
from dataclasses import dataclass
from functools import reduce
from operator import getitem
from pathlib import Path

import pytest
import yaml

from guards.exits import Exit
from guards.kube.argo.applied import read_installed_parameters
from tests.support.cli.installation import Installation
from tests.support.storage.cloudnativepg import World, serve
from tests.support.verify.trees import committed, report
from workflows.site import SiteError, load

pytestmark = pytest.mark.thorough
STORAGE = [{"kind": "cloudnativepg", "disks": "wiped"}]
PRECONDITIONS = (
    "references",
    "hosts",
    "images",
    "talosctl",
    "disruptionBudgets",
    "localVolumes",
    "allVolumes",
    "workloads",
    "nodeTest",
)
SPELLED_OUT = {
    "enforce": True,
    "protect": "strict",
    "tryHooks": True,
    "preconditions": dict.fromkeys(PRECONDITIONS, True),
}
REMOVED = object()


@dataclass
class Lab:
    run: object
    cluster: Installation
    folder: Path
    safety: object = None

    def apply(self):
        self.cluster.apply(load("rollout.yaml"))

    def status(self):
        self.apply()
        return json.loads(self.run("status", "-o", "json").stdout)

    def verified(self):
        """Return the rules that the config file breaks. This tree has no overlay, which is not held against it."""
        rules = ("gate", "safeguard", "cluster-name")
        findings = [finding for finding in report(self.folder).findings if "nothing applies" not in finding.message]
        return {finding.rule for finding in findings if finding.rule in rules}

    def what_protects(self):
        """Return the admission rules, the permit's limits, and the settings and steps of a run."""
        parts = []
        for item in copy.deepcopy(self.cluster.objects):
            if item["kind"].startswith(("ValidatingAdmissionPolicy", "RolloutPermit")):
                for validation in item.get("spec", {}).get("validations", ()):
                    validation.pop("messageExpression", None)
                parts.append(item)
        template = self.cluster.the("WorkflowTemplate", "capi-rollout-orchestrator")
        settings = dict(read_installed_parameters(template, "default", "homelab"))
        for name in ("siteValues", "syncPeriod", "automaticRuns"):  # their source; inputs of estimates and advice
            settings.pop(name, None)
        return parts, settings, [step["name"] for step in template["spec"]["templates"]]


def harmless(lab):
    lab.apply()
    assert lab.what_protects() == lab.safety


def holds_every_provider(lab):
    lab.apply()
    (parts, settings, steps), (safe_parts, safe_settings, safe_steps) = lab.what_protects(), lab.safety
    assert parts == safe_parts
    assert "controlPlaneProvider" not in settings, "a run detects it"
    assert (settings | {"controlPlaneProvider": "talos"}, steps) == (safe_settings, safe_steps)
    assert lab.status()["gate"]["state"] == "live"


def rejected(lab):
    with pytest.raises(SiteError):  # so nothing is exported
        load("rollout.yaml")
    assert lab.run("status").exit_code == Exit.USAGE


def opt_out(key):
    def verdict(lab):
        assert lab.status()["safeguards"]["off"] == [key]
        assert lab.verified() == set()

    return verdict


def gate_down(lab):
    assert lab.status()["gate"]["state"] == "down"
    shutil.rmtree("overlay", ignore_errors=True)
    assert lab.run("export").exit_code == 0
    assert lab.verified() == {"gate"}
    shutil.rmtree("overlay")


def no_such_cluster(lab):
    assert lab.run("status").exit_code in (Exit.REFUSED, Exit.FORBIDDEN)  # the simulator admits only one namespace
    assert lab.verified() == {"cluster-name"}


def volumes_unguarded(lab):
    assert "unguarded-volume" in [insight["rule"] for insight in lab.status()["insights"]]


def storage_forgotten(lab):
    volumes_unguarded(lab)
    assert lab.verified() == {"safeguard"}


def storage_unreadable(lab):
    assert any("accounted for is unknown" in insight["what"] for insight in lab.status()["insights"])


def disks_shown(lab):
    assert lab.status()["safeguards"]["storage"] == ["cloudnativepg (disks kept)"]


def switch(key):
    return [(REMOVED, harmless), (False, opt_out(key))]


VERDICTS = {
    "image": [(REMOVED, rejected)],
    "image.name": [(REMOVED, harmless), ("registry.test/other", harmless)],
    "image.tag": [(REMOVED, rejected), ("2", harmless)],
    "bundle": [(REMOVED, harmless), (True, harmless)],
    "enforce": [(REMOVED, harmless), (False, rejected)],
    "protect": [*switch("protect"), (True, harmless)],
    "tryHooks": switch("tryHooks"),
    "syncPeriod": [(REMOVED, harmless), ("10m", harmless)],
    "preconditions": [(REMOVED, harmless)],
    **{f"preconditions.{key}": switch(f"preconditions.{key}") for key in PRECONDITIONS},
    "preconditions.localVolumes": [(REMOVED, harmless), (False, rejected)],
    "preconditions.workloads": [(REMOVED, harmless), (False, rejected)],
    "clusters": [(REMOVED, rejected)],
    "clusters.name": [(REMOVED, rejected), ("other", no_such_cluster)],
    "clusters.namespace": [(REMOVED, harmless), ("other", no_such_cluster)],
    "clusters.controlPlaneProvider": [(REMOVED, holds_every_provider), ("kubeadm", gate_down), ("other", gate_down)],
    "clusters.infrastructure": [(REMOVED, harmless)],
    "clusters.infrastructure.version": [(REMOVED, rejected), ("v1", harmless)],
    "clusters.infrastructure.machines": [(REMOVED, rejected), ("OtherMachine", rejected)],
    "clusters.infrastructure.templates": [(REMOVED, rejected), ("OtherMachineTemplate", rejected)],
    "clusters.storage": [(REMOVED, storage_forgotten), ([], volumes_unguarded)],
    "clusters.storage.kind": [(REMOVED, rejected), ("longhorn", storage_unreadable)],
    "clusters.storage.disks": [(REMOVED, rejected), ("kept", disks_shown)],
}
MAIN_KEYS = (
    "enforce",
    "protect",
    "preconditions.allVolumes",
    "preconditions.workloads",
    "clusters.name",
    "clusters.controlPlaneProvider",
    "clusters.storage",
    "clusters.storage.kind",
    "clusters.storage.disks",
)
WITH_KUBEADM = {
    "clusters.controlPlaneProvider": [("talos-community", gate_down)],
}


def paths(value, above=()):
    if isinstance(value, list):
        yield from paths(value[0], (*above, 0))
    elif isinstance(value, dict):
        for key, below in value.items():
            yield (*above, key)
            yield from paths(below, (*above, key))


def edited(config, path, value):
    config = copy.deepcopy(config)
    parent = reduce(getitem, path[:-1], config)
    if value is REMOVED:
        del parent[path[-1]]
    else:
        assert parent[path[-1]] != value
        parent[path[-1]] = value
    return config


@pytest.mark.parametrize(
    ("cluster", "verdicts"),
    [
        pytest.param("talos", {key: VERDICTS[key] for key in MAIN_KEYS}, id="talos"),
        pytest.param("talos", VERDICTS, id="talos, every key", marks=pytest.mark.deep),
        pytest.param("kubeadm", WITH_KUBEADM, id="kubeadm"),
    ],
    indirect=["cluster"],
)
def test_no_key_costs_a_safeguard_in_silence(run, install, cluster, folder, monkeypatch, verdicts):
    cluster.provider_pod["containers"][0]["args"] = ["--sync-period=1m"]
    assert install("--no-apply", "--yes").exit_code == 0
    shutil.rmtree("overlay")
    file = folder / "rollout.yaml"
    config = yaml.safe_load(file.read_text()) | SPELLED_OUT
    config["clusters"][0]["storage"] = STORAGE
    file.write_text(yaml.safe_dump(config))
    (folder / "cluster.yaml").write_text(yaml.safe_dump_all(cluster.in_git()))
    committed(folder)
    serve(World().cluster("w1", "w2", "w3"), monkeypatch)
    lab = Lab(run, cluster, folder)
    status = lab.status()
    assert status["gate"]["state"] == "live"
    assert status["safeguards"]["off"] == []
    assert status["insights"] == []
    assert lab.verified() == set()
    lab.safety = lab.what_protects()

    keys = {".".join(filter(None, path)): path for path in paths(config)}
    assert keys.keys() - VERDICTS.keys() - verdicts.keys() == set(), "each key that install writes needs a verdict"
    failures = []
    for key, edits in verdicts.items():
        for value, verdict in edits:
            file.write_text(yaml.safe_dump(edited(config, keys[key], value)))
            try:
                verdict(lab)
            except (AssertionError, SiteError, pytest.fail.Exception) as error:
                failures.append(f"{key}: {'removed' if value is REMOVED else value}: {error}")
    assert not failures, "\n".join(failures)

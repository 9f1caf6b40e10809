"""Seeded commits: for the same objects, no command accepts what another rejects, unless it lacks an input."""

import json
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import Any

import pytest
import yaml

from guards.core.gate.preconditions.images import Image, ImageProblem
from guards.core.gate.preconditions.unmet import reasons_not_to_start
from guards.core.outcomes import Status
from guards.core.poll import Poll
from guards.core.run_state import RunState
from guards.judge import rules
from guards.kube.access import BOOTSTRAP_GROUP, INFRA_GROUP, Kind
from guards.kube.errors import NotFound
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes import images
from guards.probes import successors as in_runs
from guards.probes.context import ProbeContext, ProbeTools
from guards.probes.prober import Prober
from guards.probes.talos_config import check_talos_config
from guards.shared.preconditions import parse_preconditions
from guards.talos.talosctl import TALOSCTL_ENV_VAR
from tests.guards.judge.commits import BEFORE, COMMITS, TESTED_ELSEWHERE, Commit, varied
from tests.support.core.builders import old, parameters, pool, snapshot
from tests.support.probes.images import environment
from tests.support.probes.talos_config import script
from tests.support.probes.workers import Stored, stored
from tests.support.talos.samples import DISK
from tests.support.verify.trees import committed, report, written
from workflows.exporter import export, patch_checks
from workflows.exporter.patch_checks import check_patches
from workflows.gitops.range_analysis import analyze_git_range
from workflows.gitops.rules import successors as in_verify
from workflows.manifests import cluster as manifests
from workflows.manifests.talosctl_image import talosctl_image
from workflows.site import Site, SiteError, load

IDS = {name for each in rules.RULES for name in (each.precondition_id, each.verify_id)} - {""}
FEEDERS = {"export": patch_checks, "verify": in_verify, "run": in_runs}
"""The modules that call the list. `plan` uses that of `verify` for files, and that of the run for a cluster."""
NOT_FROM_THE_LIST = {
    "export": {"talos_version_format", "downgrade"},
    "run": {each.name for each in rules.GATE_VERSION_RULES},
}
"""What a command rejects by other means: the config file's schema, the workers' skew, or the gate."""
TALOSCTL = """#!/bin/sh
[ "$1" = version ] && echo v1.12.6
for each; do
  case $each in --patch=@*) grep -q refused "${each#--patch=@}" && echo invalid machine node labels >&2 && exit 1;; esac
done
exit 0
"""
PROVIDER = {"containers": [{"image": "ghcr.io/siderolabs/cluster-api-talos-controller:v0.6.10"}]}


def config_file(kind: str, changed: str = "", **values: Any) -> dict[str, Any]:
    cp, workers = (
        {"name": name, "replicas": 3, "machineTemplate": "old", "version": BEFORE, "talosVersion": "v1.12"}
        | (values if name == changed else {})
        for name in ("homelab-cp", "homelab-workers")
    )
    cluster = {"name": "homelab", "overlay": "homelab", "controlPlane": cp, "workers": [workers]}
    cluster["infrastructure"] = {"version": "v1alpha3", "machines": kind, "templates": f"{kind}Template"}
    image = {"name": "registry.invalid/guards", "tag": "1"}
    return {"image": image, "clusters": [cluster]}


def objects_of(commit: Commit, *, applied: bool = True) -> list[Object]:
    """Return what `export` writes for the cluster, with the commit's values, and the objects around that."""
    (cluster,) = Site.model_validate(config_file(commit.kind)).clusters
    assert cluster.control_plane

    def other(group: str, kind: str, name: str, spec: Object) -> Object:
        return {
            "apiVersion": f"{group}/v1beta2",
            "kind": kind,
            "metadata": {"name": name, "namespace": "default"},
            "spec": spec,
        }

    def with_values(own: Any, is_changed: bool) -> Any:
        return own.model_copy(update={"version": commit.version, "machine_template": "new"}) if is_changed else own

    on_cp, on_workers = (applied and commit.on_control_plane is each for each in (True, False))
    cp = manifests.talos_control_plane(cluster, with_values(cluster.control_plane, on_cp))
    workers = manifests.machine_deployment(cluster, with_values(cluster.workers[0], on_workers))
    config = manifests.talos_config_template(cluster, cluster.workers[0])
    if on_cp:
        cp["spec"]["controlPlaneConfig"]["controlplane"] = {"generateType": "controlplane", **(commit.talos or {})}
    if on_workers:
        spec = commit.kubeadm if commit.talos is None else {"generateType": "worker", **commit.talos}
        kind = "KubeadmConfigTemplate" if commit.talos is None else "TalosConfigTemplate"
        config = other(BOOTSTRAP_GROUP, kind, "new", {"template": {"spec": spec}})
        workers["spec"]["template"]["spec"]["bootstrap"]["configRef"] |= {"kind": kind, "name": "new"}
    for item, scope in ((cp, Scope.CONTROL_PLANE), (workers, Scope.WORKERS)):
        item["metadata"] |= {"uid": pool(scope).uid, "generation": 1}
    templates = (("old", {}), ("new", commit.template))
    provider = other("apps", "Deployment", "cabpt", {"template": {"spec": PROVIDER}})
    return [
        *[provider] * (commit.rule == "too_new_for_the_provider"),
        *(cp, workers, config, other("cluster.x-k8s.io", "Cluster", "homelab", {})),
        *(other(INFRA_GROUP, f"{commit.kind}Template", name, {"template": {"spec": spec}}) for name, spec in templates),
    ]


def export_rejects(commit: Commit) -> bool | None:
    """Return None if the config file cannot describe the commit."""
    if commit.talos is None or commit.talos.keys() - {"talosVersion", "strategicPatches"}:
        return None
    name = "homelab-cp" if commit.on_control_plane else "homelab-workers"
    try:
        site = Site.model_validate(config_file(commit.kind, name, version=commit.version, **commit.talos))
        check_patches(site, lambda _cluster, _pool: None)
    except SiteError, ValueError:
        return True
    return False


@dataclass
class Live(Stored):
    def get(self, kind: Kind, _namespace: str, name: str) -> Object:
        for each in self.objects:
            if each["kind"] == kind.name:
                return each
        raise NotFound(name)


def run_rejects(commit: Commit, talosctl: Path, enabled: str = "talosctl,images", waive: str = "") -> list[str]:
    scope = Scope.CONTROL_PLANE if commit.on_control_plane else Scope.WORKERS
    kubeadm = commit.talos is None
    pools = [
        pool(each, version=commit.version if each is scope else BEFORE) for each in (Scope.CONTROL_PLANE, Scope.WORKERS)
    ]
    pools = [replace(pools[0], provider="talos"), replace(pools[1], joins_with_kubeadm=kubeadm)]
    machines = [replace(old(f"{prefix}-{number}"), version=BEFORE) for prefix in ("cp", "w") for number in (1, 2, 3)]
    machines = [each if each.scope == scope else replace(each, outdated_reasons=()) for each in machines]
    state = replace(snapshot(*machines), pools=tuple(pools))
    given = parameters(enforce="true", preconditions=enabled, waive=waive)
    prober = Prober(
        Live(objects_of(commit)), given, parse_preconditions(enabled).probes, ProbeTools(talosctl=lambda: talosctl)
    )  # type: ignore[arg-type]
    poll = Poll(prober.with_results(state), RunState(started_at=state.taken_at), given)
    return [each.text_with_remedies for each in reasons_not_to_start(poll)]


@pytest.fixture
def talosctl(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a stand-in for talosctl, which every command finds, and let image lookups answer without the network."""

    def look_up(image: Image, _deadline: float) -> ImageProblem | None:
        known = next((each for each in image.sources if isinstance(each, ImageProblem)), None)
        return known or (ImageProblem(Status.FAILED, "HTTP 404") if "withdrawn" in image.display_name else None)

    program = written(tmp_path, {"talosctl": TALOSCTL}) / "talosctl"
    program.chmod(0o755)
    monkeypatch.setenv(TALOSCTL_ENV_VAR, str(program))
    monkeypatch.setattr(images, "find_image_problem", look_up)
    return program


@pytest.fixture
def fired(monkeypatch: pytest.MonkeyPatch) -> set[tuple[str, str]]:
    """Return a set that receives the rule and level of every finding in any command."""
    seen, judge = set(), rules.judge

    def spy(*arguments: Any) -> Iterator[Any]:
        for rule, found in judge(*arguments):
            seen.add((rule.name, str(found.level)))
            yield rule, found

    for module in [each for name, each in sys.modules.items() if name.startswith(("guards.", "workflows."))]:
        if vars(module).get("judge") is judge:
            monkeypatch.setattr(module, "judge", spy)
    return seen


def test_the_commits_cover_every_rule() -> None:
    assert {each.rule for each in COMMITS} - {""} == {each.name for each in rules.RULES} - TESTED_ELSEWHERE


def disagreements(commit: Commit, folder: Path, talosctl: Path, fired: set[tuple[str, str]]) -> list[str]:
    """Return the commands whose verdict is not the expected one, or that do not apply the commit's rule."""
    committed(written(folder, {"all.yaml": yaml.safe_dump_all(objects_of(commit, applied=False))}))
    written(folder, {"all.yaml": yaml.safe_dump_all(objects_of(commit))})
    commands: dict[str, Callable[[], bool | None]] = {
        "export": lambda: export_rejects(commit),
        "verify": lambda: any(each.rule in IDS and each.severity == "error" for each in report(folder).findings),
        "plan": lambda: any(
            each.rule in IDS and each.level == "error" for each in analyze_git_range(str(folder), "HEAD").notices
        ),
        "run": lambda: bool(run_rejects(commit, talosctl)),
    }
    wrong = []
    for name, rejects in commands.items():
        fired.clear()
        if (verdict := rejects()) is None:
            continue
        sees = bool(commit.rule) and name in commit.seen_by
        # A warning changes no verdict, and another rule may reject the commit too.
        must_fire = sees and commit.rule not in NOT_FROM_THE_LIST.get(name, ())
        is_dropped = must_fire and (commit.rule, commit.level) not in fired
        if verdict != (sees and commit.level == "error") or is_dropped:
            wrong.append(name)
    return wrong


@pytest.mark.deep
@pytest.mark.parametrize("seed", [0, 1])
def test_no_command_accepts_what_another_rejects(
    seed: int, tmp_path: Path, talosctl: Path, fired: set[tuple[str, str]]
) -> None:
    random = Random(seed)
    commits = (varied(each, random) for each in COMMITS)
    found = (
        (each, disagreements(each, tmp_path / str(number), talosctl, fired)) for number, each in enumerate(commits)
    )
    assert [(each.rule, each.on_control_plane, wrong) for each, wrong in found if wrong] == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    "command", ["run", *(pytest.param(name, marks=pytest.mark.deep) for name in ("export", "verify"))]
)
@pytest.mark.parametrize(
    "rule",
    ["kubernetes_too_new", pytest.param("pinned_component", marks=pytest.mark.deep)],
    ids=["an error", "a warning"],
)
def test_the_commits_expose_a_command_that_drops_a_rule(
    command: str,
    rule: str,
    tmp_path: Path,
    talosctl: Path,
    fired: set[tuple[str, str]],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def without(successor: Any, chosen: Any = rules.RULES) -> Any:
        return spy(successor, [each for each in chosen if each.name != rule])

    spy = FEEDERS[command].judge
    monkeypatch.setattr(FEEDERS[command], "judge", without)
    commits = [varied(each, Random(0)) for each in COMMITS if each.rule == rule]
    found = (disagreements(each, tmp_path / str(number), talosctl, fired) for number, each in enumerate(commits))
    assert any(command in each for each in found)


@pytest.mark.parametrize(
    "commit", [each for each in COMMITS if each.rule and each.level == "error"], ids=lambda each: each.rule
)
@pytest.mark.thorough
def test_the_waivers_that_a_run_names_lift_its_refusal(commit: Commit, talosctl: Path) -> None:
    commit = varied(commit, Random(0))
    waivers = [text.rpartition("to waive it, add ")[2].split()[0] for text in run_rejects(commit, talosctl)]
    assert waivers
    assert run_rejects(commit, talosctl, waive=",".join(waivers)) == []


@pytest.mark.parametrize("enabled", ["references", "images"])
def test_a_run_without_talosctl_rejects_what_the_templates_show(enabled: str, talosctl: Path) -> None:
    commit = next(each for each in COMMITS if (each.rule, each.level) == ("kubernetes_too_new", "error"))
    (text,) = run_rejects(replace(commit, on_control_plane=False), talosctl, enabled)
    assert "installer" in text


@pytest.mark.thorough
def test_the_waiver_that_export_names_also_holds_in_verify(tmp_path: Path) -> None:
    config = config_file("MetalMachine", "homelab-cp", version="v1.34")
    with pytest.raises(SiteError, match="add version-skew/homelab-cp/version to"):
        export(Site.model_validate(config), tmp_path)
    export(Site.model_validate(config | {"preconditions": {"waive": ["version-skew/homelab-cp/version"]}}), tmp_path)
    assert [each.severity for each in report(tmp_path).findings if each.rule in IDS] == ["warning"]


RECORDED = {path.stem: path for path in sorted(Path(__file__).parents[2].glob("compat/configs/*.json"))}
RELEASES = ("5176d21", "de0afab", "3b3daadd")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "release", [*RELEASES, *(pytest.param(name, marks=pytest.mark.deep) for name in RECORDED if name not in RELEASES)]
)
def test_config_files_of_the_recorded_releases_are_not_refused(
    release: str, tmp_path: Path, tool: Callable[[str], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def air_gapped(image: Image, _deadline: float) -> ImageProblem | None:
        return None if "installer" in image.display_name else ImageProblem(Status.UNKNOWN, "no response in time")

    monkeypatch.setattr(images, "find_image_problem", air_gapped)
    monkeypatch.setenv(TALOSCTL_ENV_VAR, tool("talosctl"))
    recorded = json.loads(RECORDED[release].read_text())
    for name in recorded.keys() & {"example", "enforced"}:
        folder = written(tmp_path / name, {"rollout.yaml": recorded[name]["config"]})
        export(folder / "rollout.yaml", folder)
        assert [each for each in report(folder).findings if each.rule in IDS and each.severity == "error"] == []
        assert held_in_a_run(folder, sidecar_of(folder, tool("talosctl"))) == []


def sidecar_of(folder: Path, talosctl: str) -> Path:
    """Return the one talosctl that the tests have, reporting the version of the image that the config selects."""
    image = talosctl_image(load(folder / "rollout.yaml"))
    if image is None:
        return Path(talosctl)
    version = f'{talosctl} "$@" | sed "s/v1[.][0-9.]*/{image.tag}/"'
    return script(folder, f'if [ "$1" = version ]; then {version}; else exec {talosctl} "$@"; fi')


def held_in_a_run(folder: Path, talosctl: Path) -> list[str]:
    """Return what a run's probes have against the exported pools, on a Sidero rack whose class names the disk."""
    files = (each for each in folder.glob("overlay/management/homelab/**/*.yaml") if each.stem != "kustomization")
    objects = [each for file in files for each in yaml.safe_load_all(file.read_text()) if each]
    pools, machine = [], {"template": {"spec": {"serverClassRef": {"name": "any"}}}}
    for item in (each for each in list(objects) if each["kind"] in ("TalosControlPlane", "MachineDeployment")):
        name, scope = item["metadata"]["name"], Scope.WORKERS if "clusterName" in item["spec"] else Scope.CONTROL_PLANE
        version = item["spec"].get("version") or item["spec"]["template"]["spec"]["version"]
        item["metadata"] |= {"uid": name, "generation": 1}
        pools.append(replace(pool(scope, version=version), name=name, uid=name, generation=1, provider="talos"))
        objects.append(stored("MetalMachineTemplate", name, spec=machine))
    objects += [
        stored("Cluster", "homelab", spec={}),
        stored("ServerClass", "any", spec={"strategicPatches": [DISK]}, status={"serversAvailable": ["a"]}),
        stored("Server", "a", spec={"accepted": True}),
        environment("default"),
    ]
    given = parameters(enforce="true", preconditions="talosctl,images")
    context = ProbeContext(Live(objects), given, snapshot(old("w-1")), ProbeTools(talosctl=lambda: talosctl))  # type: ignore[arg-type]
    assert len(pools) > 1
    found = [
        each for own in pools for probe in (check_talos_config, images.check_images) for each in probe(context, own)
    ]
    return [each.message for each in found if each.status is not Status.SKIPPED or each.is_warning]

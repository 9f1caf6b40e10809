"""`verify` and `plan --git` agree about a commit, and know what `export` and a run would refuse."""

import json
import random
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import yaml
from typer.testing import CliRunner

from tests.support.verify.trees import committed, flux, git, written
from tests.workflows.gitops.accounting.rendered import parts
from workflows import export
from workflows.cli import app
from workflows.gitops.edits.values import with_value
from workflows.gitops.findings import RULES

pytestmark = pytest.mark.thorough

CONFIG = """\
image: {name: registry.example.org/guards, tag: "1"}
defaults: {version: v1.36.1, talosVersion: v1.13}
clusters:
  - name: lab
    overlay: lab
    trigger: false
    windows: ["sat 22:00 6h UTC"]
    approval: {beforeWorkers: true}
    storage: [{kind: longhorn, disks: wiped}]
    infrastructure: {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}
    controlPlane: {name: lab-cp, replicas: 3, machineTemplate: lab-cp}
    workers:
      - {name: lab-workers, replicas: 4, machineTemplate: lab-workers, approval: {afterFirstMachine: true}}
      - {name: lab-gpu, replicas: 2, machineTemplate: lab-gpu}
"""
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {{name: a, namespace: {}}}\nstringData: {{password: hunter2}}\n"
APPLICATION = {"shop/kustomization.yaml": "resources: [a.yaml]\n", "shop/a.yaml": ""}
Found = set[tuple[str, str]]


def replace_in(path: str, old: str, new: str) -> Callable[[], object]:
    return lambda: Path(path).write_text(Path(path).read_text().replace(old, new, 1))


def config(old: str, new: str) -> Callable[[], object]:
    assert old in CONFIG
    return replace_in("rollout.yaml", old, new)


def write(path: str, text: str) -> Callable[[], object]:
    return lambda: written(Path(), {path: text})


class Edit(NamedTuple):
    apply: Callable[[], object]
    expected: tuple[str, str] | None  # the rule and level that both commands report, once it is exported


EDITS = {
    "upgrade": Edit(config("v1.36.1", "v1.36.2"), None),
    "one worker less": Edit(config("replicas: 4", "replicas: 3"), None),
    "another window": Edit(config("sat 22:00", "sun 22:00"), None),
    "three workers less": Edit(config("replicas: 4", "replicas: 1"), ("protect", "error")),
    "deleted pool": Edit(config("      - {name: lab-gpu", "      # {name: lab-gpu"), ("protect", "error")),
    "small control plane": Edit(config("replicas: 3", "replicas: 2"), ("malformed", "error")),
    "downgrade": Edit(config("v1.36.1", "v1.34.1"), ("downgrade", "error")),
    "kept disks": Edit(config("disks: wiped", "disks: kept"), ("storage-setup", "error")),
    "short window": Edit(config("22:00 6h", "22:00 1m"), ("no-window", "error")),
    "unknown key": Edit(config("    overlay:", "    colour: red\n    overlay:"), ("malformed", "error")),
    "no window": Edit(config('    windows: ["sat 22:00 6h UTC"]\n', ""), ("safeguard", "warning")),
    "empty windows": Edit(config('["sat 22:00 6h UTC"]', "[]"), ("safeguard", "warning")),
    "no approval": Edit(config("    approval: {beforeWorkers: true}\n", ""), ("safeguard", "warning")),
    "no approval of a pool": Edit(config("FirstMachine: true", "FirstMachine: false"), ("safeguard", "warning")),
    "trigger": Edit(config("    trigger: false\n", ""), ("safeguard", "warning")),
    "exemption": Edit(config("    overlay:", "    exempt: {controlPlane: true}\n    overlay:"), ("gate", "warning")),
    "cluster's Secret": Edit(write("shop/a.yaml", SECRET.format("default")), ("plaintext-secret", "error")),
    "cluster's build": Edit(
        replace_in("overlay/management/lab/kustomization.yaml", "resources:\n", "resources:\n- gone.yaml\n"),
        ("build", "error"),
    ),
    "shop's build": Edit(write("shop/kustomization.yaml", "resources: [gone.yaml]\n"), ("build", "warning")),
}


@pytest.fixture(scope="module")
def base(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = written(tmp_path_factory.mktemp("base"), {"rollout.yaml": CONFIG, **APPLICATION})
    export(folder / "rollout.yaml", folder)
    git(committed(folder), "checkout", "-qb", "topic")
    return folder


@pytest.fixture
def branch(base: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(shutil.copytree(base, tmp_path / "clone"))


def run(*words: str) -> tuple[int, str]:
    result = CliRunner().invoke(app, words, catch_exceptions=False)
    return result.exit_code, result.stdout


def plan(commits: str = "main") -> tuple[int, Found]:
    code, output = run("plan", "--git", commits, "-o", "json")
    return code, {(each["rule"], each["level"]) for each in json.loads(output)["insights"]}


def verify() -> tuple[int, Found]:
    code, output = run("verify", ".", "-o", "json")
    return code, {(each["rule"], each["level"]) for each in json.loads(output)["findings"]}


def errors(found: Found) -> set[str]:
    return {rule for rule, level in found if level == "error"}


MAIN_CASES = ["upgrade", "downgrade"]


@pytest.mark.usefixtures("branch")
@pytest.mark.parametrize(
    "case",
    [
        *MAIN_CASES,
        *(pytest.param(case, marks=pytest.mark.deep) for case in EDITS if case not in MAIN_CASES),
    ],
)
def test_both_commands_report_an_edit_alike(case: str) -> None:
    edit = EDITS[case]
    edit.apply()
    run("export")
    for code, found in (plan(), verify()):
        assert code == (3 if edit.expected and edit.expected[1] == "error" else 0)
        assert edit.expected in found if edit.expected else "safeguard" not in dict(found)


@pytest.mark.deep
@pytest.mark.usefixtures("branch")
def test_plan_names_kept_disks_once_for_all_pools() -> None:
    EDITS["kept disks"].apply()
    run("export")
    findings = json.loads(run("plan", "--git", "main", "-o", "json")[1])["insights"]
    (cause,) = (each["what"] for each in findings if each["rule"] == "storage-setup")
    assert "lab-cp" in cause
    assert "lab-gpu" in cause


@pytest.mark.usefixtures("branch")
@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 100))])
def test_verify_fails_wherever_the_plan_or_a_check_of_the_export_does(seed: int) -> None:
    chance = random.Random(seed)
    commits = "main"
    for case in chance.sample(list(EDITS), chance.randint(1, 3)):
        EDITS[case].apply()
        if chance.random() < 0.7:
            run("export")
    if chance.random() < 0.5:
        committed(Path())
        commits = "main.."

    (plan_code, planned), (verify_code, verified) = plan(commits), verify()
    assert plan_code == (3 if errors(planned) else 0)
    assert verify_code == (3 if errors(verified) else 0)
    assert errors(planned) <= errors(verified) <= RULES.keys()
    assert (("safeguard", "warning") in planned) == (("safeguard", "warning") in verified)
    if run("export", "--check")[0] == 0:
        assert "export" not in dict(verified)
    else:
        assert verify_code == 3


@pytest.mark.usefixtures("branch")
def test_rejected_scale_down_fails_before_the_commit_on_the_branch_and_after_the_merge() -> None:
    EDITS["three workers less"].apply()
    run("export")
    assert errors(verify()[1]) == {"protect"}
    committed(Path())
    assert errors(verify()[1]) == {"protect"}
    git(Path(), "checkout", "-qB", "main")
    assert errors(verify()[1]) == {"protect"}

    (finding,) = (
        each for each in json.loads(run("verify", ".", "-o", "json")[1])["findings"] if each["rule"] == "protect"
    )
    assert "replicas: 1" in Path(finding["file"]).read_text().splitlines()[finding["line"] - 1]
    assert ("gate open" in finding["text"], "gate open" in finding["next"]) == (True, False)


@pytest.mark.usefixtures("branch")
@pytest.mark.parametrize("command", [("verify", "."), pytest.param(("plan", "--git", "main"), marks=pytest.mark.deep)])
def test_rejected_scale_down_offers_the_edit_before_the_override(command: tuple[str, ...]) -> None:
    EDITS["three workers less"].apply()
    run("export")
    before, after = run(*command)[1].lower().split("as a last resort, allow it")
    assert "rollout.yaml && " in before.rpartition("[protect]" if "plan" in command else "  protect\n")[2]
    assert "gate open" not in before
    assert "gate open --pool lab-workers" in after


@pytest.mark.deep
@pytest.mark.usefixtures("branch")
def test_each_refusal_of_the_export_is_a_finding_with_one_next_step() -> None:
    installer = "{machine: {install: {image: 'ghcr.io/siderolabs/installer:v1.9.0'}}}"
    config("machineTemplate: lab-gpu", f"machineTemplate: lab-gpu, strategicPatches: [{installer}]")()
    findings = json.loads(run("verify", ".", "-o", "json")[1])["findings"]
    refusals = [each for each in findings if each["rule"] == "export"]
    assert refusals
    for each in refusals:
        assert each["text"].startswith("cannot be exported: ")
        assert each["text"].endswith("[lab-gpu]")
        assert each["next"].endswith("rollout.yaml && capi-rollout export")


@pytest.mark.deep
@pytest.mark.usefixtures("branch")
def test_stale_export_makes_only_the_plan_of_its_own_range_infeasible() -> None:
    EDITS["another window"].apply()
    assert errors(plan()[1]) == errors(verify()[1]) == {"export"}
    written(committed(Path()), {"README.md": "Notes\n"})
    assert (plan("HEAD"), errors(verify()[1])) == ((0, {("export", "warning")}), {"export"})


def metal3(workers: str | None, control_plane: str | None = None, hosts: str | None = None, size: int = 3) -> str:
    """Return a kubeadm cluster whose templates, and whose host, have these cleaning modes."""
    *others, pool_of_control_plane, pool_of_workers = parts.cluster("lab")
    (template,) = (each for each in others if each["kind"] == "Metal3MachineTemplate")
    objects: list[Any] = [each for each in others if each is not template]
    for role, mode, pool in (("cp", control_plane or workers, pool_of_control_plane), ("w", workers, pool_of_workers)):
        named = with_value(template, ("metadata", "name"), role)
        objects.append(
            with_value(named, ("spec", "template", "spec", "automatedCleaningMode"), mode) if mode else named
        )
        path = ("spec", "machineTemplate" if role == "cp" else "template", "spec", "infrastructureRef", "name")
        objects.append(with_value(with_value(pool, path, role), ("spec", "replicas"), size))
    if hosts:
        objects.append(with_value(parts.host(0), ("spec", "automatedCleaningMode"), hosts))
    return yaml.safe_dump_all(objects)


def start_metal3(folder: Path, manifests: str, **keys: object) -> None:
    infrastructure = {"version": "v1beta1", "machines": "Metal3Machine", "templates": "Metal3MachineTemplate"}
    cluster = {"name": "lab", "controlPlaneProvider": "kubeadm", "infrastructure": infrastructure} | keys
    site = yaml.safe_dump({"image": {"tag": "1"}, "clusters": [cluster]})
    export(written(folder, {"rollout.yaml": site, "lab/all.yaml": manifests}) / "rollout.yaml", folder)
    committed(folder)


@pytest.mark.parametrize(
    ("modes", "waivers", "levels"),
    [
        (("metadata",), [], {"error"}),
        (("metadata",), ["storage-setup/rook/kept"], set()),
        (("disabled",), [], set()),
        (("disabled", "metadata"), [], {"warning"}),
        ((None,), [], {"warning"}),
        pytest.param((None, None, "disabled"), [], set(), marks=pytest.mark.deep),
        ((None, None, "metadata"), [], {"error"}),
    ],
)
def test_kept_disks_fail_if_metal3_is_known_to_clean_every_worker(
    modes, waivers, levels, tmp_path, monkeypatch
) -> None:
    monkeypatch.chdir(tmp_path)
    start_metal3(
        tmp_path, metal3(*modes), storage=[{"kind": "rook", "disks": "kept"}], preconditions={"waive": waivers}
    )
    assert {level for rule, level in verify()[1] if rule == "storage-setup"} == levels


def test_advice_for_shrinking_a_kubeadm_control_plane_can_be_followed(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    for budget, is_rejected in (("1", True), ("2", False)):
        start_metal3(tmp_path, metal3("disabled", size=5), parameters={"maxConcurrentUnavailable": budget})
        replace_in("lab/all.yaml", "replicas: 5", "replicas: 3")()
        assert errors(plan("HEAD")[1]) == ({"protect"} if is_rejected else set())
        advice = " ".join(run("plan", "--git", "HEAD")[1].split())
        assert ("maxConcurrentUnavailable to 2" in advice, "at most 1" in advice) == (is_rejected, False)


POOL = "apiVersion: cluster.x-k8s.io/v1beta2\nkind: Cluster\nmetadata: {name: lab, namespace: lab}\n"
HOST = "apiVersion: metal.sidero.dev/v1alpha2\nkind: Server\nmetadata: {name: s}\nspec: {bmc: {passFrom: {secretKeyRef: {name: a}}}}\n"
SHOP = {"by.yaml": flux("lab", "lab") + flux("shop", "shop"), "lab/a.yaml": POOL, **APPLICATION}
GONE = {"shop/kustomization.yaml": "resources: [gone.yaml]\n"}
OTHERS = {
    "Secret": ({"shop/a.yaml": SECRET.format("shop")}, "plaintext-secret", "warning"),
    "Secret beside the cluster": ({"lab/b.yaml": SECRET.format("shop")}, "plaintext-secret", "warning"),
    "Secret of no namespace": ({"shop/a.yaml": SECRET.format("''")}, "plaintext-secret", "warning"),
    "encrypted Secret": ({"shop/a.yaml": SECRET.format("shop") + "sops: {}\n"}, "secret-build", "warning"),
    "build": (GONE, "build", "warning"),
    "syntax": ({"shop/a.yaml": "a: ["}, "not-yaml", "warning"),
    "Secret in the cluster's namespace": ({"shop/a.yaml": SECRET.format("lab")}, "plaintext-secret", "error"),
    "Secret that the cluster's applier may move": ({"lab/b.yaml": SECRET.format("''")}, "plaintext-secret", "error"),
    "Secret of a host": ({"shop/a.yaml": SECRET.format("shop"), "lab/b.yaml": HOST}, "plaintext-secret", "error"),
    "dependency": ({"by.yaml": flux("lab", "lab", ", dependsOn: [{name: shop}]") + flux("shop", "shop"), **GONE}, "build", "error"),
    "build that misses a cluster": ({"shop/b.yaml": POOL.replace("lab", "b"), **GONE}, "build", "error"),
    "syntax of a cluster": ({"shop/a.yaml": POOL + "a: ["}, "not-yaml", "error"),
}  # fmt: skip


@pytest.mark.parametrize("case", OTHERS)
def test_error_is_a_warning_if_it_concerns_no_cluster(case: str, tmp_path: Path, monkeypatch) -> None:
    files, rule, level = OTHERS[case]
    monkeypatch.chdir(written(tmp_path, SHOP | files))
    code, found = verify()
    assert ({each for name, each in found if name == rule}, code) == ({level}, 3 * (level == "error"))


def test_folder_that_flux_gets_from_an_artifact_may_list_files_outside_it(tmp_path: Path, monkeypatch) -> None:
    sources = [
        ("GitRepository", "flux-system", "https://git.example.org/a.git"),
        ("OCIRepository", "a", "oci://example.org/a"),
    ]
    source = "---\napiVersion: source.toolkit.fluxcd.io/v1\nkind: {}\nmetadata: {{name: {}}}\nspec: {{url: '{}'}}\n"
    sync = "".join(source.format(*each) for each in sources) + flux("lab", "lab", source="kind: OCIRepository, name: a")
    files = {"by.yaml": sync, "lab/kustomization.yaml": "resources: [../shared/a.yaml]\n", "shared/a.yaml": POOL}
    monkeypatch.chdir(written(tmp_path, files))
    assert "build" not in dict(verify()[1])
    Path("by.yaml").unlink()
    assert ("build", "error") in verify()[1]

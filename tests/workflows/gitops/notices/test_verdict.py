"""The verdict of `plan --git` is about the commit: what it deletes, what it needs, and how its pools roll out."""

from pathlib import Path

import pytest
import yaml

from tests.support.plan.enforced import GATED
from tests.support.plan.removals import NONE, commit, compare, outputs
from tests.support.verify import topology
from tests.support.verify.pruning import ARGO, FLUX, RENAMED
from tests.support.verify.trees import CLUSTER, newer, report
from tests.workflows.gitops.accounting.rendered import parts
from workflows.gitops.edits.values import with_value
from workflows.plan.document import Commits, of_files
from workflows.plan.summaries import describe_pool_rollout, format_headline

pytestmark = pytest.mark.thorough

KEEPS = FLUX.replace("true", "false")
MANUAL = ARGO.replace("true", "false")


def levels(found: Commits, rule: str) -> list[str]:
    return [str(each.level) for each in found.insights if each.rule == rule]


def metal(folder: Path, before: list, after: list, by: str = FLUX) -> Commits:
    return of_files(commit(folder, yaml.safe_dump_all(after), yaml.safe_dump_all(before), by))


def hosts(count: int) -> list:
    return [*parts.cluster("lab"), *map(parts.host, range(count))]


@pytest.mark.parametrize(("by", "code"), [(FLUX, 3), ("", 3), (KEEPS, 0), (ARGO, 0)])
def test_deleting_a_whole_pool_is_not_feasible(by: str, code: int, tmp_path: Path) -> None:
    found = of_files(commit(tmp_path, RENAMED, by=by))
    assert (found.exit, levels(found, "teardown")) == (code, ["error"] if code else [])
    assert ("does not show" in found.clusters[0].removals[0].why) is (not by)


def test_verify_warns_about_a_removed_pool_although_its_applier_is_unknown(tmp_path: Path) -> None:
    commit(tmp_path, RENAMED, by="")
    assert [each.subject for each in report(tmp_path).findings if each.rule == "parallel-deployments"] == [
        "MachineDeployment default/homelab-workers"
    ]


def test_removing_a_pool_of_a_topology_is_not_feasible_unless_it_is_empty(tmp_path: Path) -> None:
    for size, code in (("2", 3), ("0", 0)):
        before = topology.changed("lab.yaml", "- name: two", f"- name: two\n        replicas: {size}")
        after = {"lab.yaml": before["lab.yaml"].partition("      - name: two")[0]}
        assert of_files(compare(tmp_path / size, topology.TREE | before, after)).exit == code


@pytest.mark.parametrize("text", [CLUSTER, GATED])
def test_renamed_control_plane_is_to_be_restored_and_neither_scaled_down_nor_let_go(text: str, tmp_path: Path) -> None:
    found = of_files(commit(tmp_path, text.replace("homelab-cp", "cp"), text))
    assert found.exit == 3
    assert not any("scale" in each.impact or "gate open" in str(each.commands) for each in found.insights)


@pytest.mark.parametrize(
    ("had", "left", "by", "level", "is_unread"),
    [
        (6, 0, FLUX, "error", True),
        (6, 5, "", "error", True),
        (7, 5, ARGO, "error", True),
        (7, 6, FLUX, "warning", True),
        (6, 5, MANUAL, "warning", True),
        (6, 5, KEEPS, "warning", False),
    ],
    ids=["all", "unknown applier", "more than are spare", "may be spare", "on request", "not pruned"],
)
def test_removing_a_host_is_not_feasible_if_it_must_be_in_use(had, left, by, level, is_unread, tmp_path) -> None:
    found = metal(tmp_path, hosts(had), hosts(left), by)
    assert levels(found, "teardown") == [level]
    assert found.exit == 3 * (level == "error")
    assert bool(found.unread) == is_unread
    assert all(f"host-{left}" in text and (NONE in text) <= (not is_unread) for text in outputs(found))
    assert ("if it is pruned" in outputs(found)[0]) is (not by)
    assert [str(each.severity) for each in report(tmp_path).findings if each.rule == "teardown"] == [level]


@pytest.mark.parametrize(("had", "spec", "code"), [(6, {}, 3), (9, {}, 0), (9, {"consumerRef": {"name": "a"}}, 3)])
def test_powering_off_a_host_counts_like_removing_it(had: int, spec: dict, code: int, tmp_path: Path) -> None:
    *others, last = hosts(had)
    last["spec"] |= spec
    found = metal(tmp_path, [*others, last], [*others, with_value(last, ("spec", "online"), False)])
    assert (found.exit, found.hosts) == (code, (f"BareMetalHost default/host-{had - 1}",))


def selected(*roles: str) -> list:
    """Return a cluster whose six machines need hosts with the role `lab`, and a host for each role."""
    selector = ("spec", "template", "spec", "hostSelector"), {"matchLabels": {"role": "lab"}}
    cluster = [with_value(each, *selector) if "Metal3" in each["kind"] else each for each in hosts(0)]
    return cluster + [with_value(parts.host(n), ("metadata", "labels"), {"role": role}) for n, role in enumerate(roles)]


@pytest.mark.parametrize(("first", "last", "code"), [("spare", "lab", 3), ("lab", "spare", 0)])
def test_only_the_hosts_that_a_pool_selects_count(first: str, last: str, code: int, tmp_path: Path) -> None:
    before = selected(first, *["lab"] * 5, last)
    found = metal(tmp_path, before, before[:-1])
    assert found.exit == code
    assert ("can hold 5 of the 6 machines" in found.insights[0].cause) == bool(code)


@pytest.mark.deep
@pytest.mark.parametrize(
    ("operator", "limit", "spare", "code"),
    [("gt", "8", "8", 3), ("Lt", "32", "32", 3), ("gt", "8", "9", 0), ("near", "8", "4", 0)],
)
def test_host_selector_compares_numbers(operator: str, limit: str, spare: str, code: int, tmp_path: Path) -> None:
    path = "spec", "template", "spec", "hostSelector"
    selector = {"matchExpressions": [{"key": "role", "operator": operator, "values": [limit]}]}
    before = [
        with_value(item, path, selector) if "Metal3" in item["kind"] else item for item in selected(spare, *["16"] * 6)
    ]
    assert metal(tmp_path, before, before[:-1]).exit == code


@pytest.mark.parametrize(("others", "expected"), [(5, ["warning"]), (6, [])])
def test_new_label_that_leaves_too_few_hosts_is_a_warning(others: int, expected: list, tmp_path: Path) -> None:
    found = metal(tmp_path, selected("lab", *["lab"] * others), selected("spare", *["lab"] * others))
    assert (found.exit, levels(found, "teardown")) == (0, expected)


@pytest.mark.deep
def test_pool_that_argo_cd_leaves_in_spite_of_pruning_has_the_reason(tmp_path: Path) -> None:
    assert "has an owner" in of_files(commit(tmp_path, RENAMED, by=ARGO)).clusters[0].removals[0].why


def test_servers_of_sidero_are_counted_in_any_namespace(tmp_path: Path) -> None:
    servers = [
        f"---\napiVersion: metal.sidero.dev/v1alpha2\nkind: Server\nmetadata: {{name: s{n}}}\n" for n in range(10)
    ]
    assert of_files(commit(tmp_path, CLUSTER + "".join(servers[1:]), CLUSTER + "".join(servers))).exit == 3


@pytest.mark.parametrize(("reuse", "by", "expected"), [(True, FLUX, ["warning"]), (False, FLUX, []), (True, KEEPS, [])])
def test_template_with_node_reuse_must_outlast_the_rollout(reuse, by, expected, tmp_path) -> None:
    before = yaml.safe_dump_all(
        with_value(each, ("spec", "nodeReuse"), reuse) if "Metal3" in each["kind"] else each for each in hosts(0)
    )
    after = before.replace(
        "Metal3MachineTemplate\nmetadata:\n  name: lab", "Metal3MachineTemplate\nmetadata:\n  name: b"
    )
    after = after.replace(
        "kind: Metal3MachineTemplate\n        name: lab", "kind: Metal3MachineTemplate\n        name: b"
    )
    found = of_files(commit(tmp_path, after, before, by))
    assert (len(found.clusters[0].pools), levels(found, "reference")) == (2, expected)


@pytest.mark.parametrize(("field", "expected"), [("serverRef", ["warning"]), ("serverClassRef", [])])
def test_rollout_onto_a_named_server_gets_a_warning_about_its_wipe(field, expected, tmp_path: Path) -> None:
    objects = []
    for item in yaml.safe_load_all(CLUSTER):
        is_template = item["kind"] == "MetalMachineTemplate"
        objects.append(with_value(item, ("spec", "template", "spec"), {field: {"name": "s1"}}) if is_template else item)
    before = yaml.safe_dump_all(objects)
    for item in objects:
        if (item["kind"], item["metadata"]["name"]) == ("MachineDeployment", "homelab-workers"):
            item["spec"]["template"]["spec"]["version"] = "v1.35.0"
    commits = of_files(commit(tmp_path, before, yaml.safe_dump_all(objects)))
    assert levels(commits, "reference") == expected
    assert [str(finding.severity) for finding in report(tmp_path).findings if finding.rule == "reference"] == expected


@pytest.mark.deep
def test_old_fault_counts_only_for_the_pool_that_has_it(tmp_path: Path) -> None:
    faulty = CLUSTER.replace("machine: {install:", "machin: {install:")  # in the template of the workers
    assert of_files(commit(tmp_path / "a", newer("workers", "v1.36.0", faulty)["lab/all.yaml"], faulty)).exit == 3
    files = commit(tmp_path / "b", newer("cp", text=faulty)["lab/all.yaml"], faulty)
    assert (files.notices, sum("capi-rollout verify" in each for each in files.not_checked_messages)) == ((), 1)


def test_commit_that_breaks_the_order_of_sync_waves_is_still_refused(tmp_path: Path) -> None:
    after = newer("workers", text=CLUSTER.replace('"-1"', '"5"'))["lab/all.yaml"]
    assert "error" in levels(of_files(commit(tmp_path, after, by=ARGO)), "waves")


@pytest.mark.deep
@pytest.mark.parametrize(
    ("pool", "strategy", "said", "not_said"),
    [
        (-1, {"type": "OnDelete"}, "only when you delete", "one by one"),
        (-1, {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 2}}, "up to 2 at a time", "spare"),
        (-1, None, "1 spare host", "at a time"),
        (-2, None, "1 spare host", "votes"),
        (-2, {"rollingUpdate": {"maxSurge": 0}}, "keeps 2 votes", "spare"),
    ],
)
def test_summary_follows_the_strategy(pool: int, strategy: object, said: str, not_said: str, tmp_path: Path) -> None:
    before, after = parts.cluster("lab"), parts.cluster("lab")
    for each, version in ((before, "v1.34.2"), (after, "v1.34.3")):
        each[pool] = with_value(
            parts.cluster("lab", version)[pool], ("spec", "rollout"), strategy and {"strategy": strategy}
        )
    (plan,) = metal(tmp_path, before, after).clusters
    assert said in describe_pool_rollout(plan.pools[0])
    assert not_said not in describe_pool_rollout(plan.pools[0])
    assert ("to replace" in format_headline(plan)) is (strategy != {"type": "OnDelete"})

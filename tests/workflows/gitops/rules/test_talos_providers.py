"""`verify` and `plan --git` on the manifests of Sidero Labs' providers 0.6 and 0.7, and of the community's 0.13.

The fields are those of their CRDs. Both replace a machine only for its version, its template or its TalosConfig
(`MatchesSpec` in controllers/controlplane.go).
"""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.plan.removals import NONE, compare, outputs
from tests.support.verify.talos_versions import CONFIG, MACHINES, edited, pools, site, topology
from tests.support.verify.trees import committed, written
from workflows.gitops.findings import Severity
from workflows.gitops.verification import verify_folder
from workflows.plan.document import of_files

SIDERO, COMMUNITY = "talos", "talos-community"
SERVED = [(SIDERO, "v1beta1"), (COMMUNITY, "v1beta1"), (COMMUNITY, "v1beta2")]
ERROR, WARNING = Severity.ERROR, Severity.WARNING


def in_spec(field: str) -> tuple[str, str]:
    return "controlPlaneConfig:", f"{field}, controlPlaneConfig:"


def in_machine(field: str) -> tuple[str, str]:
    return "machineTemplate: {spec: {", f"machineTemplate: {{spec: {{{field}, "


def in_config(field: str) -> tuple[str, str]:
    return CONFIG, f"{CONFIG}, {field}"


def verified(folder: Path, before: dict[str, str], after: dict[str, str]) -> list[tuple[str, Severity, str]]:
    """Return what the rules say about the manifests, without the spare templates and the doubts that `planned` has.

    The config file has findings of its own, because nothing is exported.
    """
    report = verify_folder(str(written(committed(written(folder, {"README.md": ""} | before)), after)))
    findings = [each for each in report.findings if "lab/" in each.place.path and each.rule != "no-effect"]
    doubts = [each for each in findings if each.rule == "unread" and each.next_command.startswith("git diff")]
    return [(each.rule, each.severity, each.description) for each in findings if each not in doubts]


def planned(folder: Path, before: str, after: str, provider: str) -> tuple[list[str], tuple[str, ...]]:
    """Return the pools that are replaced, and what is unread. Assert that the output agrees."""
    found = compare(folder, site(before, provider), site(after, provider))
    replaced = [change.pool.name for changes in found.rollouts_by_cluster.values() for change in changes]
    plan = of_files(found)
    assert (NONE in outputs(plan)[0]) is not bool(replaced or plan.unread)
    assert [notice.cause for notice in found.notices if notice.rule in ("gate", "immutable")] == []
    return replaced, plan.unread


@pytest.mark.parametrize("text", [pools, topology])
@pytest.mark.parametrize(("provider", "version"), [*SERVED, ("", "v1beta1"), ("", "v1beta2")])
def test_new_manifests_are_accepted_with_their_providers_fields(
    text: Callable[[str], str], provider: str, version: str, tmp_path: Path
) -> None:
    manifests = edited(text(version), *in_spec("minReadySeconds: 30"))
    if provider == COMMUNITY or version == "v1beta2":
        manifests = edited(text(version), *in_spec("remediation: {maxRetry: 2, retryPeriodSeconds: 60}"))
        manifests = edited(manifests, "generateType:", "resetOnDelete: true, restrictJoin: true, generateType:")
    assert verified(tmp_path, {}, site(manifests, provider)) == []


@pytest.mark.parametrize(
    ("provider", "version", "edit"),
    [
        (SIDERO, "v1alpha3", in_spec("minReadySeconds: 30")),
        (SIDERO, "v1beta1", in_spec("minReadySeconds: 30")),
        ("", "v1beta1", in_spec("minReadySeconds: 30")),
        (COMMUNITY, "v1beta1", in_spec("remediation: {maxRetry: 2}")),
        (COMMUNITY, "v1beta2", in_spec("remediation: {maxRetry: 2}")),
        (COMMUNITY, "v1beta2", in_config("resetOnDelete: false, restrictJoin: false")),
        *((*served, in_machine("deletion: {nodeDrainTimeoutSeconds: 600}")) for served in SERVED),
        *((*served, in_spec("machineNamingStrategy: {template: 'cp-{{ .random }}'}")) for served in SERVED),
    ],
)
def test_edit_replaces_no_machine(provider: str, version: str, edit: tuple[str, str], tmp_path: Path) -> None:
    assert planned(tmp_path, pools(version), edited(pools(version), *edit), provider) == ([], ())


@pytest.mark.parametrize(
    ("provider", "version", "edit"),
    [
        *((*served, ("v1.35.1", "v1.35.2")) for served in SERVED),
        *((*served, (MACHINES, f"{MACHINES}-2")) for served in SERVED),
        *((*served, in_config("hostname: {source: MachineName}")) for served in SERVED),
        (SIDERO, "v1beta1", (MACHINES, "kind: OtherMachineTemplate, name: metal")),
        (COMMUNITY, "v1beta2", in_config("resetOnDelete: true")),
        (COMMUNITY, "v1beta2", in_config("restrictJoin: true")),
    ],
)
def test_edit_replaces_the_control_plane(provider: str, version: str, edit: tuple[str, str], tmp_path: Path) -> None:
    assert planned(tmp_path, pools(version), edited(pools(version), *edit), provider) == (["cp"], ())


@pytest.mark.parametrize(("provider", "version"), SERVED)
def test_taints_replace_nothing_but_need_a_feature_gate(provider: str, version: str, tmp_path: Path) -> None:
    tainted = edited(pools(version), *in_machine("taints: [{key: a, effect: NoSchedule, propagation: Always}]"))
    ((rule, severity, text),) = verified(tmp_path / "verify", {}, site(tainted, provider))
    assert (rule, severity, "MachineTaintPropagation" in text) == ("unread", WARNING, True)
    assert planned(tmp_path / "plan", pools(version), tainted, provider) == ([], ("TalosControlPlane default/cp",))


@pytest.mark.parametrize(
    ("provider", "before", "after"),
    [
        (SIDERO, pools("v1alpha3"), pools("v1beta1")),
        (SIDERO, pools("v1beta1"), pools("v1alpha3")),
        (COMMUNITY, pools("v1alpha3"), pools("v1beta2")),
        (COMMUNITY, pools("v1beta1"), pools("v1beta2")),
        (COMMUNITY, topology("v1beta1"), topology("v1beta2")),
        ("", pools("v1alpha3"), pools("v1beta1")),
    ],
    ids=range(6),
)
def test_move_to_another_api_version_replaces_nothing(provider: str, before: str, after: str, tmp_path: Path) -> None:
    assert planned(tmp_path / "plan", before, after, provider) == ([], ())
    assert verified(tmp_path / "verify", site(before, provider), site(after, provider)) == []


def test_move_does_not_hide_a_new_template(tmp_path: Path) -> None:
    moved = edited(pools("v1beta1"), MACHINES, f"{MACHINES}-2")
    assert planned(tmp_path, pools("v1alpha3"), moved, SIDERO) == (["cp"], ())


@pytest.mark.parametrize(("provider", "version"), SERVED)
def test_new_version_of_a_topology_replaces_all_pools(provider: str, version: str, tmp_path: Path) -> None:
    upgraded = edited(topology(version), "v1.35.1", "v1.35.2")
    assert planned(tmp_path, topology(version), upgraded, provider) == (["lab-control-plane", "lab-one"], ())


@pytest.mark.parametrize(
    ("edit", "expected"),
    [
        (in_spec("remediation: {maxRetry: 3}"), []),
        (in_config("restrictJoin: false"), []),
        (("rolloutStrategy: {", "rolloutStrategy: {type: RollingUpdate, "), []),
        (in_spec("remediation: {maxRetry: 4}"), [("immutable", ERROR)]),
    ],
)
def test_control_plane_template_is_compared_with_its_defaults(
    edit: tuple[str, str], expected: list[object], tmp_path: Path
) -> None:
    found = verified(tmp_path, site(topology("v1beta2")), site(edited(topology("v1beta2"), *edit)))
    assert [each[:2] for each in found] == expected


@pytest.mark.parametrize(
    ("provider", "text", "expected"),
    [
        (SIDERO, pools("v1beta1"), []),
        (COMMUNITY, pools("v1beta1"), [("immutable", ERROR)]),
        ("", pools("v1beta1"), [("immutable", WARNING)]),
        ("", pools("v1beta2"), [("immutable", ERROR)]),
        ("", edited(pools("v1beta1"), *in_spec("minReadySeconds: 1")), []),
        ("", edited(pools("v1beta1"), *in_spec("remediation: {maxRetry: 1}")), [("immutable", ERROR)]),
    ],
    ids=range(6),
)
def test_only_the_community_refuses_another_kind_of_machine_template(
    provider: str, text: str, expected: list[object], tmp_path: Path
) -> None:
    other = edited(text, MACHINES, "kind: OtherMachineTemplate, name: metal")
    assert [each[:2] for each in verified(tmp_path, site(text, provider), site(other, provider))] == expected


@pytest.mark.parametrize(
    ("provider", "edit", "field"),
    [
        (SIDERO, in_spec("remediation: {maxRetry: 1}"), "spec.remediation"),
        (SIDERO, in_config("imageFactory: {bootloader: grub}"), "spec.controlPlaneConfig.controlplane.imageFactory"),
        (SIDERO, ("generateType: worker", "generateType: worker, restrictJoin: true"), "spec.template.spec.restrictJoin"),
        (COMMUNITY, in_spec("minReadySeconds: 1"), "spec.minReadySeconds"),
    ],
)  # fmt: skip
def test_field_of_the_other_provider_gets_a_warning(
    provider: str, edit: tuple[str, str], field: str, tmp_path: Path
) -> None:
    ((_, severity, text),) = verified(tmp_path, {}, site(edited(pools("v1beta1"), *edit), provider))
    assert (severity, text.split()[0]) == (WARNING, field)


@pytest.mark.parametrize("version", ["v1beta1", "v1beta2"])
def test_reference_of_v1alpha3_is_malformed_in_a_later_version(version: str, tmp_path: Path) -> None:
    text = edited(
        pools("v1alpha3"), "controlplane.cluster.x-k8s.io/v1alpha3", f"controlplane.cluster.x-k8s.io/{version}"
    )
    ((rule, severity, message),) = verified(tmp_path, {}, site(text))
    assert (rule, severity) == ("malformed", ERROR)
    assert message.endswith("expected spec.machineTemplate.spec.infrastructureRef")


def test_empty_list_of_extensions_would_roll_for_ever(tmp_path: Path) -> None:
    empty = edited(pools("v1beta2"), *in_config("imageFactory: {extensions: []}"))
    assert [each[:2] for each in verified(tmp_path, site(pools("v1beta2")), site(empty))] == [("talos-patch", ERROR)]


def deployment(owner: str, release: str) -> str:
    image = f"registry.example.org/{owner}/cluster-api-control-plane-talos-controller:{release}"
    head = "---\napiVersion: apps/v1\nkind: Deployment\nmetadata: {name: cacppt, namespace: cacppt-system}\n"
    return f"{head}spec: {{template: {{spec: {{containers: [{{image: '{image}'}}]}}}}}}\n"


def operator(owner: str, release: str) -> str:
    head = "---\napiVersion: operator.cluster.x-k8s.io/v1alpha2\nkind: ControlPlaneProvider\nmetadata: {name: talos}\n"
    return f"{head}spec: {{version: {release}, fetchConfig: {{url: 'https://git.example.org/{owner}/x/releases'}}}}\n"


@pytest.mark.parametrize("installed_by", [deployment, pytest.param(operator, marks=pytest.mark.deep)])
@pytest.mark.parametrize(
    ("provider", "version", "owner", "release", "expected"),
    [
        (SIDERO, "v1beta1", "siderolabs", "v0.6.0", ""),
        (SIDERO, "v1beta1", "mirror", "v0.6.0", ""),
        (COMMUNITY, "v1beta1", "mirror", "v0.13.0", ""),
        ("any", "v1beta1", "mirror", "v0.13.0", ""),
        ("any", "v1beta1", "sidero-community", "v0.14.0", ""),
        (SIDERO, "v1beta1", "sidero-community", "v0.13.0", "set controlPlaneProvider: talos-community"),
        (COMMUNITY, "v1beta1", "siderolabs", "v0.6.0", "set controlPlaneProvider: talos "),
        ("any", "v1beta1", "siderolabs", "v0.9.0", "0.9.0 is not known"),
        ("any", "v1alpha3", "mirror", "v0.5.12", "cannot be gated"),
        (SIDERO, "v1beta2", "mirror", "latest", "its provider is unclear: controlPlaneProvider is talos"),
        (SIDERO, "v1beta2", "siderolabs", "v0.6.0", " installs talos, but no known release of that serves v1beta2; "),
        (SIDERO, "v1beta2", "siderolabs", "v0.7.0", "0.7.0 is not known: the newest known release is 0.6.0"),
        (COMMUNITY, "v1beta2", "siderolabs", "v0.7.0", "0.7.0 is not known: the newest known release is 0.6.0"),
        (COMMUNITY, "v1beta1", "siderolabs", "v0.7.0", "0.7.0 is not known: the newest known release is 0.6.0"),
        (COMMUNITY, "v1beta1", "sidero-community", "v0.7.0", "cannot be gated; 0.8.0 can"),
    ],
)
def test_gate_is_judged_for_the_provider_that_the_repository_shows(
    installed_by: Callable[[str, str], str],
    provider: str,
    version: str,
    owner: str,
    release: str,
    expected: str,
    tmp_path: Path,
) -> None:
    files = site(pools(version) + installed_by(owner, release), provider)
    files["rollout.yaml"] = files["rollout.yaml"].replace("controlPlaneProvider: any\n", "")
    gaps = [text for rule, _, text in verified(tmp_path, {}, files) if rule == "gate"]
    assert [expected in text for text in gaps] == ([True] if expected else []), gaps


@pytest.mark.parametrize("installed_by", [pytest.param(deployment, marks=pytest.mark.deep), operator])
@pytest.mark.parametrize("text", [pools, topology])
@pytest.mark.parametrize(
    ("provider", "owner", "release", "newest"),
    [
        (SIDERO, "siderolabs", "0.6.1", "0.6.0"),
        (COMMUNITY, "sidero-community", "0.14.0", "0.13.0"),
        (COMMUNITY, "mirror", "0.14.0", "0.13.0"),
        (COMMUNITY, "mirror", "0.13.0", ""),
        ("", "mirror", "0.13.0", ""),
    ],
)
def test_newer_release_and_its_fields_are_not_known(
    installed_by: Callable[[str, str], str],
    text: Callable[[str], str],
    provider: str,
    owner: str,
    release: str,
    newest: str,
    tmp_path: Path,
) -> None:
    manifests = edited(text("v1beta1"), *in_spec("rolloutBefore: {days: 1}")) + installed_by(owner, f"v{release}")
    found = verified(tmp_path, {}, site(manifests, provider))
    answer = f"{release} is not known: the newest known release is {newest}"
    expected = [("unread", WARNING, True)] * 2 if newest else [("malformed", WARNING, False)]
    assert [(rule, severity, answer in message) for rule, severity, message in found] == expected


@pytest.mark.parametrize(
    "installed",
    [
        pytest.param([("siderolabs", "v0.6.0"), ("siderolabs", "v0.6.1")], id="a known release beside a newer one"),
        pytest.param([("mirror", "v0.13.0")], id="a release that is known of the other provider"),
    ],
)
def test_wrong_type_is_an_error_if_a_known_release_may_read_it(
    installed: list[tuple[str, str]], tmp_path: Path
) -> None:
    controllers = [deployment(*each).replace("cacppt", f"cacppt-{index}") for index, each in enumerate(installed)]
    manifests = edited(pools("v1beta1"), *in_spec("minReadySeconds: thirty")) + "".join(controllers)
    found = verified(tmp_path, {}, site(manifests, SIDERO))
    assert ("malformed", ERROR) in [(rule, severity) for rule, severity, _ in found]


def test_plan_cannot_tell_what_a_field_of_a_newer_release_does(tmp_path: Path) -> None:
    before = pools("v1beta2") + deployment("sidero-community", "v0.14.0")
    after = edited(before, *in_spec("rolloutBefore: {days: 1}"))
    found = compare(tmp_path, site(before, COMMUNITY), site(after, COMMUNITY))
    assert of_files(found).unread == ("TalosControlPlane default/cp",)
    assert {notice.rule for notice in found.notices} == {"unread"}


@pytest.mark.parametrize(
    ("provider", "owner", "release", "version", "is_served"),
    [
        (SIDERO, "siderolabs", "v0.5.13", "v1beta1", False),
        (SIDERO, "siderolabs", "v0.6.0", "v1alpha3", True),
        (SIDERO, "siderolabs", "latest", "v1beta1", True),
        (COMMUNITY, "sidero-community", "v0.13.0", "v1alpha3", False),
        (COMMUNITY, "sidero-community", "v0.13.0", "v1beta2", True),
        (COMMUNITY, "sidero-community", "v0.12.0", "v1alpha3", True),
        (COMMUNITY, "sidero-community", "v0.12.0", "v1beta2", False),
    ],
)
def test_installed_release_must_serve_the_api_version(
    provider: str, owner: str, release: str, version: str, is_served: bool, tmp_path: Path
) -> None:
    found = verified(tmp_path, {}, site(pools(version) + deployment(owner, release), provider))
    assert [each[:2] for each in found] == ([] if is_served else [("provider-version", ERROR)])

"""A run reads Sidero's patches and the bootstrap provider's version, and says so if it may not."""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, cast

import pytest

from guards.core.outcomes import Status
from guards.kube.access import Kind, pluralize_kind
from guards.kube.errors import Forbidden, NotFound
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.successors import check_templates
from guards.shared.preconditions import parse_preconditions
from tests.support.hosts.permissions import granted, site
from tests.support.probes.talos_config import Configured, context, evaluated, script
from tests.support.talos.samples import DISK, LINK, SECRET, Spec, file, operations, strategic
from workflows.manifests.checks import CLUSTER_WIDE, precondition_rules_by_namespace
from workflows.site import Site

JSON_DISK = operations(("replace", "/machine/install/disk", "/dev/sda"))


@dataclass
class Rack:
    """The simulated API with a ServerClass of four Servers, of which the pool has `own`."""

    inner: Configured
    holder: str
    specs: dict[str, Spec] = field(default_factory=dict)
    """Additions to the spec of the ServerClass `any` and of the Servers, by name."""
    template: Spec = field(default_factory=lambda: {"serverClassRef": {"name": "any"}})
    provider: tuple[str, str] = "cabpt-system", "v0.6.12"
    forbidden: tuple[str, ...] = ()
    may_list_deployments: bool = True

    def __getattr__(self, name: str) -> Any:
        return getattr(self.inner, name)

    def discovered(self, group: str, name: str) -> Kind:
        return (
            Kind(name, group, pluralize_kind(name), ("v1",)) if "Server" in name else self.inner.discovered(group, name)
        )

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        if kind.name != "Deployment":
            return self.inner.get(kind, namespace, name)
        (found,) = self.list(kind, namespace, "", lambda item: item)
        if namespace != self.provider[0]:
            raise NotFound(name)
        return cast("Object", found)

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], Any]) -> Any:
        def item(name: str, spec: Spec, **more: Any) -> Object:
            return {"metadata": {"name": name}, "spec": spec | self.specs.get(name, {}), **more}

        is_search = kind.name == "Deployment" and namespace == CLUSTER_WIDE
        if kind.name in self.forbidden or (is_search and not self.may_list_deployments):
            raise Forbidden(kind.name)
        owner = {"name": "m", "namespace": "default", "ownerReferences": [{"kind": "Machine", "name": self.holder}]}
        image = f"ghcr.io/siderolabs/cluster-api-talos-controller:{self.provider[1]}"
        templates = self.inner.simulation.records_of_kind("MetalMachineTemplate")
        found = {
            "MetalMachineTemplate": [item(each.name, {"template": {"spec": self.template}}) for each in templates],
            "MetalMachine": [item("m", {"serverRef": {"name": "own"}}, metadata=owner)],
            "ServerClass": [item("any", {}, status={"serversInUse": ["own", "taken"], "serversAvailable": ["free"]})],
            "Server": [
                item(each, {"accepted": True, "bmc": {"pass": SECRET}}) for each in ("own", "taken", "free", "out")
            ],
            "Deployment": [item("cabpt", {"template": {"spec": {"containers": [{"image": image}]}}})],
        }
        return [*map(read, found[kind.name])] if kind.name in found else self.inner.list(kind, namespace, labels, read)


def outcomes(folder: Path, spec: Spec, talosctl: str = "", **rack: Any) -> list[tuple[Status, str]]:
    found = context(script(folder, f"{talosctl}\necho v1.12.6"), **spec)
    (holder,) = (each.name for each in found.snapshot.machines if each.scope.value == Scope.WORKERS.value)
    found.cluster = cast("Any", Rack(cast("Configured", found.cluster), holder, **rack))
    result = evaluated(found)
    assert SECRET not in repr(result)
    return [(each.status, each.object_name if each.status is Status.FAILED else each.message) for each in result]


@pytest.mark.parametrize(
    ("name", "more", "fails"),
    [
        ("any", {}, True),
        ("own", {}, True),
        ("free", {}, True),
        ("free", {"cordoned": True}, False),
        ("free", {"accepted": False}, False),
        ("taken", {}, False),
        ("out", {}, False),
    ],
)
@pytest.mark.thorough
def test_only_patches_that_the_next_machine_may_get_fail(name: str, more: Spec, fails: bool, tmp_path: Path) -> None:
    assert outcomes(tmp_path, strategic(DISK), specs={name: JSON_DISK | more}) == [(Status.FAILED, name)] * fails


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["any", "own"])
def test_fault_of_a_sidero_object_which_may_be_waived_does_not_hide_that_of_the_pool(name: str, tmp_path: Path) -> None:
    rejects = 'for e; do case $e in --patch=@*) grep -q refused "${e#--patch=@}" && exit 1;; esac; done'
    spec = strategic(DISK, "machine: {nodeLabels: {a: refused}}")
    (of_the_pool,) = outcomes(tmp_path, spec, rejects)
    both = outcomes(tmp_path, spec, rejects, specs={name: strategic(file("create", "/srv/x"))})
    assert (of_the_pool[0], set(both)) == (Status.FAILED, {of_the_pool, (Status.FAILED, name)})


@pytest.mark.thorough
def test_pinned_server_gets_no_patch_of_a_class(tmp_path: Path) -> None:
    template = {"serverRef": {"name": "out"}, "serverClassRef": {"name": "any"}}
    specs = {"any": JSON_DISK, "out": JSON_DISK}
    assert outcomes(tmp_path, strategic(), specs=specs, template=template) == [(Status.FAILED, "out")]


@pytest.mark.thorough
def test_disk_that_no_patch_names_fails(tmp_path: Path) -> None:
    assert [status for status, _ in outcomes(tmp_path, strategic())] == [Status.FAILED]
    assert outcomes(tmp_path, strategic(), specs={"any": strategic(DISK)}) == []


@pytest.mark.parametrize("namespace", ["cabpt-system", "elsewhere"])
@pytest.mark.thorough
def test_document_that_the_installed_provider_cannot_parse_fails(namespace: str, tmp_path: Path) -> None:
    spec = strategic(DISK, LINK, talos="v1.11")
    assert [status for status, _ in outcomes(tmp_path, spec, provider=(namespace, "v0.6.10"))] == [Status.FAILED]
    assert outcomes(tmp_path, spec, provider=(namespace, "v0.6.11")) == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("namespace", "release", "talos", "expected"),
    [
        ("cabpt-system", "v0.6.12", "v1.13.9", []),
        ("cabpt-system", "v0.6.13", "v1.13.9", [Status.FAILED]),
        ("talos-bootstrap-system", "v0.6.12", "v1.11.6", [Status.FAILED]),
        ("elsewhere", "v0.6.12", "v1.13.9", [Status.SKIPPED]),
    ],
)
def test_run_finds_the_provider_without_listing_deployments(
    namespace: str, release: str, talos: str, expected: list[Status], tmp_path: Path
) -> None:
    spec = strategic(DISK, f"machine: {{install: {{image: 'ghcr.io/siderolabs/installer:{talos}'}}}}", talos="")
    found = outcomes(tmp_path, spec, provider=(namespace, release), may_list_deployments=False)
    assert sorted({status for status, _ in found}) == expected


@pytest.mark.thorough
@pytest.mark.parametrize("release", ["0.6.14", "0.9.0", "latest"])
def test_provider_release_that_the_table_lacks_is_not_checked(release: str, tmp_path: Path) -> None:
    ((status, text),) = outcomes(tmp_path, strategic(DISK), provider=("cabpt-system", release))
    assert (status, release in text) == (Status.SKIPPED, True)


@pytest.mark.thorough
def test_missing_disk_is_not_checked_for_a_talos_that_may_need_none(tmp_path: Path) -> None:
    found = outcomes(tmp_path, strategic(talos="v1.14"), provider=("cabpt-system", "v0.6.13"))
    assert [status for status, text in found if "install disk" in text] == [Status.SKIPPED]


@pytest.mark.thorough
def test_run_without_talosctl_reports_a_talos_that_the_tables_lack(tmp_path: Path) -> None:
    found = context(script(tmp_path, "exit 2"), **strategic(DISK, talos="v1.16"))
    (pool,) = (each for each in found.snapshot.pools if each.scope is Scope.WORKERS)
    reported = [(each.status, "v1.16" in each.message) for each in check_templates(found, pool)]
    assert reported == [(Status.SKIPPED, True)] * 2


@pytest.mark.parametrize("kind", ["Deployment", "MetalMachineTemplate", "Server", "ServerClass"])
@pytest.mark.thorough
def test_missing_right_of_the_exported_roles_fails_the_probe(kind: str, tmp_path: Path) -> None:
    found = context(script(tmp_path, "echo v1.12.6"), **strategic(DISK, LINK))
    found.parameters = found.parameters.model_copy(update={"preconditions": parse_preconditions("hosts")})
    found.cluster = cast("Any", Rack(cast("Configured", found.cluster), "", forbidden=(kind,)))
    with pytest.raises(Forbidden, match=kind):
        evaluated(found)


@pytest.mark.parametrize(("kind", "word"), [("Server", "Servers"), ("ServerClass", "ServerClass")])
@pytest.mark.thorough
def test_sideros_patches_are_not_checked_without_the_hosts_precondition_and_its_rights(
    kind: str, word: str, tmp_path: Path
) -> None:
    ((status, text),) = outcomes(tmp_path, strategic(DISK, LINK), forbidden=(kind,))
    assert status == Status.SKIPPED
    assert word in text


@pytest.mark.parametrize("kind", ["MetalMachine", "DevMachine"])
def test_talosctl_precondition_grants_no_right_to_the_servers_and_their_passwords(kind: str) -> None:
    enabled = site(kind, hosts=False)
    document = enabled.model_dump(by_alias=True, exclude_unset=True)
    document["preconditions"]["talosctl"] = False
    without = Site.model_validate(document)
    assert granted(enabled) - granted(without) == {("", "deployments", "get")}
    assert [
        each.resource_names for each in precondition_rules_by_namespace(enabled)[CLUSTER_WIDE] if each.group == "apps"
    ] == [("cabpt-controller-manager",)]

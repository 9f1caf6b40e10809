"""Which missing rights fail `connect --store-only` and `doctor`, and the requests that find them."""

import json
from collections.abc import Iterator
from contextlib import closing
from types import SimpleNamespace

import pytest

from guards.kube.api.client import Client
from guards.kube.ports import Object
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.storage.profile import load_storage_profile
from tests.support.api.faulty import Reply, Request, reply
from tests.support.checks.sources import Source
from workflows.connect.proof import find_missing_permissions
from workflows.connect.rights import account_reviewer, caller_reviewer
from workflows.connect.workload import open_kubeconfig_client


@pytest.mark.parametrize("disks", Disks)
@pytest.mark.parametrize("kind", StorageKind)
def test_every_right_of_a_storage_entry_is_required(kind: StorageKind, disks: Disks) -> None:
    profile = load_storage_profile(StorageEntry(kind, disks, "storage"))
    account = SimpleNamespace(allowed=lambda *request: False)
    for grant in (*profile.read_access_rules, *profile.write_access_rules):
        assert find_missing_permissions(account, [grant]), grant


LIST_PODS = {"verbs": ["list"], "apiGroups": [""], "resources": ["pods"]}
GET_LEASE = {"verbs": ["get"], "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "resourceNames": ["a"]}
RUNNER = "system:serviceaccount:argo:runner"


class Reviews(Source):
    """Lists `rules` in the namespace shop, and denies every access review except that of impersonation."""

    def __init__(self) -> None:
        super().__init__()
        self.rules: list[Object] = [LIST_PODS, GET_LEASE]
        self.is_incomplete = False
        self.may_impersonate = True
        self.drops_impersonation = False

    def _answer(self, request: Request) -> Reply:
        self.seen.append(request)
        review = json.loads(request.body)
        status: Object
        if review["kind"] == "SelfSubjectRulesReview":
            rules = self.rules if review["spec"]["namespace"] == "shop" else []
            status = {"resourceRules": rules, "incomplete": self.is_incomplete}
        elif review["kind"] == "SelfSubjectReview":
            user = "admin" if self.drops_impersonation else request.headers["impersonate-user"]
            status = {"userInfo": {"username": user}}
        else:
            status = {"allowed": self.may_impersonate and review["spec"]["resourceAttributes"]["verb"] == "impersonate"}
        return reply(201, review | {"status": status})


@pytest.fixture
def server() -> Iterator[Reviews]:
    with closing(Reviews()) as reviews:
        yield reviews


@pytest.fixture
def client(server: Reviews) -> Iterator[Client]:
    with open_kubeconfig_client(server.kubeconfig(), "admin") as opened:
        yield opened


def test_rights_that_the_rules_name_cost_no_request(server: Reviews, client: Client) -> None:
    reviewer = caller_reviewer(client, ["shop", "shop"])
    assert reviewer.allowed("list", "", "pods", "shop")
    assert reviewer.allowed("list", "", "pods", "shop", "web")
    assert reviewer.allowed("get", "coordination.k8s.io", "leases", "shop", "a")
    assert len(server.seen) == 1


@pytest.mark.parametrize(
    "question",
    [
        ("delete", "", "pods", "shop"),
        ("list", "apps", "pods", "shop"),
        ("list", "", "pods/log", "shop"),
        ("list", "", "pods", "other"),
        ("list", "", "pods", ""),
        ("get", "coordination.k8s.io", "leases", "shop", "b"),
        ("get", "coordination.k8s.io", "leases", "shop"),
    ],
)
def test_any_other_right_gets_an_access_review(server: Reviews, client: Client, question: tuple[str, ...]) -> None:
    assert not caller_reviewer(client, ["shop", "other", ""]).allowed(*question)
    assert server.seen[-1].path.endswith("/selfsubjectaccessreviews")


def test_rules_grant_nothing_if_another_authorizer_may_deny_it(server: Reviews, client: Client) -> None:
    server.is_incomplete = True
    assert not caller_reviewer(client, ["shop"]).allowed("list", "", "pods", "shop")


def test_a_service_accounts_rules_are_read_in_its_name(server: Reviews, client: Client) -> None:
    assert account_reviewer(client, "argo", "runner", ["shop"]).allowed("list", "", "pods", "shop")
    assert server.seen[-1].headers["impersonate-user"] == RUNNER


@pytest.mark.parametrize("obstacle", [{"may_impersonate": False}, {"drops_impersonation": True}])
def test_the_callers_rules_never_count_for_a_service_account(
    server: Reviews, client: Client, obstacle: dict[str, bool]
) -> None:
    vars(server).update(obstacle)
    assert not account_reviewer(client, "argo", "runner", ["shop"]).allowed("list", "", "pods", "shop")
    assert json.loads(server.seen[-1].body)["spec"]["user"] == RUNNER

"""Checks over Kubernetes objects, through the real client."""

from contextlib import closing
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
import yaml

from guards.checks.credentials import mounted_secret_reader
from guards.checks.outcome import CheckState
from guards.checks.session import embedded_certificates
from guards.shared.check_specs import ObjectCheck
from tests.support.api.faulty import Faulty, failure, reply, reset
from tests.support.checks.sources import KEY, KUBECONFIGS, TOKEN, Source, b64, listing, volume, volumes
from tests.support.talos.pki import Authority


@pytest.mark.thorough
def test_check_passes_only_if_every_object_on_every_page_of_the_list_passes(source: Source) -> None:
    evaluate = source.evaluator(volumes(selector="tier in (a, b)"))
    source.script = [listing(volume("a"), token="next"), listing(volume("b"))]
    assert evaluate().state is CheckState.PASSING
    request = urlsplit(source.seen[0].path)
    assert request.path == "/apis/example.org/v1/volumes"
    assert parse_qs(request.query)["labelSelector"] == ["tier in (a, b)"]
    assert source.seen[0].headers["authorization"] == f"Bearer {TOKEN}"

    source.script = [listing(volume("a"), token="next"), listing(volume("b", "rebuilding"))]
    outcome = evaluate()
    assert outcome.state is CheckState.FAILING
    assert 'storage/b (status.health="rebuilding")' in outcome.message


@pytest.mark.thorough
def test_named_object_check_passes_if_healthy_and_fails_if_missing(source: Source) -> None:
    source.script = [reply(200, volume("a")), reply(404, {"details": {"name": "a"}})]
    evaluate = source.evaluator(volumes(namespace="storage", name="a"))
    assert [evaluate().state, evaluate().state] == [CheckState.PASSING, CheckState.FAILING]


@pytest.mark.thorough
@pytest.mark.parametrize(
    "script",
    [
        [listing()],
        [listing(volume("a"), token="next"), failure(500, "etcd is down")],
        [failure(403, "forbidden")],
        [failure(404, "no such resource")],
        [reply(200, b"<html>")],
        [reset],
    ],
    ids=["empty", "half a list", "forbidden", "no CRD", "not JSON", "reset"],
)
def test_health_check_does_not_pass_if_listing_its_objects_fails_or_finds_none(source: Source, script: list) -> None:
    source.script = script
    assert source.evaluator(volumes(expression="true"))().state is not CheckState.PASSING


@pytest.mark.thorough
def test_check_with_allow_empty_passes_on_empty_list_but_fails_on_an_unhealthy_object(source: Source) -> None:
    source.script = [listing(), listing(volume("a")), listing(token="next"), listing(volume("a", "restoring"))]
    evaluate = source.evaluator(volumes(allow_empty=True))
    assert [evaluate().state for _ in range(3)] == [CheckState.PASSING, CheckState.PASSING, CheckState.FAILING]


OTHER_LIST = {"apiVersion": "example.org/v1", "kind": "BackupList", "metadata": {"resourceVersion": "7"}, "items": []}


@pytest.mark.parametrize(
    "script",
    [
        [failure(403, "forbidden")],
        [failure(404, "no such resource")],
        [failure(400, "invalid selector")],
        [listing(token="next"), failure(500, "etcd is down")],
        [reply(200, OTHER_LIST)],
        [reply(200, OTHER_LIST | {"kind": "VolumeList", "items": None})],
    ],
    ids=["forbidden", "no CRD", "invalid selector", "half a list", "resource of another kind", "no items"],
)
@pytest.mark.thorough
def test_check_that_allows_an_empty_list_does_not_pass_when_listing_the_objects_fails(
    source: Source, script: list
) -> None:
    source.script = script
    assert source.evaluator(volumes(allow_empty=True))().state is not CheckState.PASSING


@pytest.mark.parametrize("versions", [{}, {"example.org": ["v2"]}], ids=["no group", "other version"])
@pytest.mark.thorough
def test_health_check_that_allows_an_empty_result_still_fails_if_the_api_version_is_not_served(
    source: Source, versions: dict
) -> None:
    source.versions, source.script = versions, [listing()]
    assert source.evaluator(volumes(allow_empty=True))().state is CheckState.FAILING


@pytest.mark.thorough
def test_check_on_a_named_object_fails_if_it_is_missing_even_with_allow_empty(source: Source) -> None:
    source.script = [reply(404, {"details": {"name": "a"}})]
    assert source.evaluator(volumes(namespace="storage", name="a", allow_empty=True))().state is CheckState.FAILING


@pytest.mark.parametrize(
    ("answer", "state"),
    [
        (reply(200, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "storage"}}), CheckState.PASSING),
        (reply(404, {"details": {"name": "storage"}}), CheckState.FAILING),
        (failure(403, "forbidden"), CheckState.UNKNOWN),
    ],
    ids=["exists", "misspelled", "forbidden"],
)
@pytest.mark.thorough
def test_check_with_allow_empty_still_fails_if_its_namespace_does_not_exist(
    source: Source, answer: bytes, state: CheckState
) -> None:
    source.script = [listing(), answer]
    outcome = source.evaluator(volumes(namespace="storage", allow_empty=True))()
    assert outcome.state == state
    assert "storage" in outcome.message
    assert source.seen[1].path == "/api/v1/namespaces/storage"


@pytest.mark.thorough
def test_check_result_is_unknown_if_the_api_request_times_out(source: Source) -> None:
    source.script = [source.hold]
    assert source.evaluator(volumes(), timeout_seconds=0.3)().state is CheckState.UNKNOWN


def test_management_cluster_check_defaults_to_the_clusters_namespace(source: Source) -> None:
    with closing(Faulty()) as management:
        management.versions["example.org"] = ["v1"]
        management.script = [listing(volume("a") | {"metadata": {"name": "a", "namespace": "default"}})]
        assert source.evaluator(volumes(secret=""), management.url)().state is CheckState.PASSING
    assert management.seen[0].path.startswith("/apis/example.org/v1/namespaces/default/volumes?")
    assert source.connections == []


@pytest.mark.parametrize(
    ("cluster", "user", "named"),
    [
        ({}, {"exec": {"command": "true"}}, "exec"),
        ({}, {"auth-provider": {"name": "oidc"}}, "auth-provider"),
        ({}, {"tokenFile": "token"}, "tokenFile"),
        ({}, {"as": "admin"}, "as"),
        ({}, {"token": ""}, "token"),
        ({}, {"client-key-data": "abcde"}, "client-key-data"),
        ({"insecure-skip-tls-verify": True}, {}, "insecure-skip-tls-verify"),
        ({"certificate-authority": "ca.crt"}, {}, "certificate-authority"),
        ({"server": None}, {}, "server"),
    ],
)
def test_check_fails_if_its_kubeconfig_is_incomplete_insecure_or_uses_plugins_or_files(
    source: Source, cluster: dict, user: dict, named: str
) -> None:
    source.secrets[KUBECONFIGS, KEY] = source.kubeconfig(cluster, user)
    outcome = source.evaluator(volumes())()
    assert (outcome.state, source.connections) == (CheckState.FAILING, [])
    assert named in outcome.message


@pytest.mark.skipif(not yaml.__with_libyaml__, reason="PyYAML was built without libyaml")
def test_kubeconfig_is_parsed_by_libyaml(source: Source, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(yaml.scanner.Scanner, "check_token")
    assert embedded_certificates(source.kubeconfig({"certificate-authority-data": b64(b"CA")})) == (b"CA", b"")


@pytest.mark.parametrize(
    "content",
    [b"", b"[]", b"users: 1", f"token: {TOKEN}: [".encode(), b"\xff", pytest.param(b"- " * 200_000, id="deep")],
)
def test_malformed_kubeconfig_fails_the_check_without_leaking_its_content(source: Source, content: bytes) -> None:
    source.secrets[KUBECONFIGS, KEY] = content
    outcome = source.evaluator(volumes())()
    assert outcome.state == CheckState.FAILING
    assert KEY in outcome.message
    assert TOKEN not in outcome.message


def test_token_is_not_sent_to_server_with_untrusted_certificate(source: Source) -> None:
    source.secrets[KUBECONFIGS, KEY] = source.kubeconfig({"certificate-authority-data": b64(Authority().crt)})
    source.script = [listing(volume("a"))]
    assert (source.evaluator(volumes())().state, source.seen) == (CheckState.UNKNOWN, [])


def test_check_fails_without_connecting_if_it_is_given_cluster_apis_admin_kubeconfig_secret(source: Source) -> None:
    source.secrets["homelab-kubeconfig", KEY] = source.kubeconfig()
    assert (source.evaluator(volumes(secret="homelab-kubeconfig"))().state, source.connections) == (
        CheckState.FAILING,
        [],
    )


@pytest.mark.thorough
@pytest.mark.parametrize("permission", [("delete", "nodes"), ("delete", "pods"), ("list", "secrets")])
def test_check_fails_after_its_kubeconfig_is_replaced_by_one_with_excessive_permissions(
    source: Source, permission: tuple
) -> None:
    source.script = [listing(volume("a"))]
    evaluate = source.evaluator(volumes())
    assert evaluate().state is CheckState.PASSING
    source.may = {permission}
    source.secrets[KUBECONFIGS, KEY] = source.kubeconfig(user={"token": "of-an-admin"})
    assert [evaluate().state, evaluate().state, len(source.seen)] == [CheckState.FAILING, CheckState.FAILING, 1]


@pytest.mark.parametrize(("kind", "resource"), [("Secret", "x"), ("ConfigMap", "secrets")])
def test_defining_a_health_check_that_reads_secrets_raises_value_error(kind: str, resource: str) -> None:
    with pytest.raises(ValueError, match="Secrets"):
        ObjectCheck("v1", kind, resource, "true")


def test_mounted_secret_is_reread_on_every_access(tmp_path: Path) -> None:
    read = mounted_secret_reader(tmp_path)
    assert read("a", "token") is None
    (tmp_path / "a").mkdir()
    (tmp_path / "a/token").write_text("new")
    assert read("a", "token") == b"new"

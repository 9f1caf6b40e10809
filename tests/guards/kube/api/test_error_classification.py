"""How a single API response maps to an exception type and message, tested without a client."""

import json
from typing import Any

import pytest

from guards.kube.api import answers
from guards.kube.api.exchange import Response
from guards.kube.errors import (
    Conflict,
    Forbidden,
    Invalid,
    KubeError,
    NotFound,
    NotServed,
    Unauthenticated,
    Unreachable,
)

V2 = "cluster.x-k8s.io/v1beta2"
MACHINE = {"apiVersion": V2, "kind": "Machine", "metadata": {"name": "a", "namespace": "default", "uid": "1"}}
STATUS = {"apiVersion": "v1", "kind": "Status"}


def answer(status: int, body: Any) -> Response:
    return Response(status, {}, body if isinstance(body, bytes) else json.dumps(body).encode())


@pytest.mark.parametrize("status", [199, 300])
def test_only_a_2xx_is_a_success(status: int) -> None:
    assert [answers.require_success(answer(good, b""), "get a").status for good in (200, 299)] == [200, 299]
    with pytest.raises(Unreachable, match=rf"^get a: HTTP {status}: no message$"):
        answers.require_success(answer(status, b""), "get a")


@pytest.mark.parametrize(
    ("status", "error"),
    [(400, Invalid), (403, Forbidden), (404, NotFound), (409, Conflict), (422, Invalid),
     (429, Unreachable), (500, Unreachable)],
)  # fmt: skip
def test_http_status_maps_to_error_type(status: int, error: type[KubeError]) -> None:
    found = answers.error_from_status(answer(status, STATUS | {"message": " no\n"}), "get a")
    assert (type(found), str(found)) == (error, f"get a: HTTP {status}: no")


def test_401_raises_unauthenticated_instead_of_forbidden() -> None:
    found = answers.error_from_status(answer(401, STATUS | {"message": "no"}), "get a")
    assert (type(found), str(found)) == (Unauthenticated, "get a: HTTP 401: no (credentials refused or expired)")


@pytest.mark.parametrize(("body", "words"), [([1], "[1]"), (b"<p>", "<p>"), ({"code": 5}, "{'code': 5}")])
def test_exception_shows_the_whole_response_body_if_the_body_has_no_message_field(body: Any, words: str) -> None:
    assert str(answers.error_from_status(answer(502, body), "get a")) == f"get a: HTTP 502: {words}"


@pytest.mark.parametrize(
    ("body", "said"),
    [
        (b"{", "the answer is not the JSON of a Machine: Expecting property name enclosed in double quotes: "
               "line 1 column 2 (char 1)"),
        ([1], "the answer is [1], expected a Machine"),
        (STATUS, f"the answer is a Status (v1), expected Machine ({V2})"),
        (STATUS | {"message": "later"}, f"the answer is a Status (v1), expected Machine ({V2}): later"),
    ],
)  # fmt: skip
def test_unexpected_document_error_describes_what_was_received(body: Any, said: str) -> None:
    with pytest.raises(Unreachable) as caught:
        answers.parse_document(answer(200, body), "get a", V2, "Machine")
    assert str(caught.value) == f"get a: {said}"


def test_delete_fails_if_the_response_has_a_failure_status_or_an_object_with_another_uid() -> None:
    for body in (STATUS | {"status": "Success"}, MACHINE):
        answers.verify_deletion(answer(200, body), "delete a", V2, "Machine", "1")
    with pytest.raises(Unreachable, match=r"^delete a: the answer is a Machine of UID 1, expected 2$"):
        answers.verify_deletion(answer(200, MACHINE), "delete a", V2, "Machine", "2")
    with pytest.raises(Unreachable, match=r"the answer is a Status \(v1\)"):
        answers.verify_deletion(answer(200, STATUS | {"status": "Failure"}), "delete a", V2, "Machine", "1")


def missing(details: Any) -> Response:
    return answer(404, STATUS | {"message": "gone", "details": details})


def test_rejected_write_is_distinguished_from_unknown_outcome() -> None:
    def refusal(of: Response) -> tuple[type[KubeError], str]:
        found = answers.error_from_write(of, "create a", "create a: perhaps done")
        return type(found), str(found)

    said = STATUS | {"message": "no"}
    assert refusal(answer(409, said)) == (Conflict, "create a: HTTP 409: no")
    assert refusal(answer(500, said)) == (Unreachable, "create a: perhaps done: HTTP 500: no")
    again = "create a: HTTP 429: no; not applied: repeat the safety checks"
    assert refusal(answer(429, said)) == (Unreachable, again)
    assert refusal(missing({"name": "a"})) == (NotFound, "create a: HTTP 404: gone")
    installed = "create a: HTTP 404: gone; is the controller of this kind installed?"
    assert refusal(missing(None)) == (NotServed, installed)


@pytest.mark.parametrize("details", [None, [], {}, {"name": ""}, {"name": 5}])
def test_parsing_a_404_response_that_names_no_missing_object_returns_none(details: Any) -> None:
    assert answers.missing_object_name(missing(details)) is None
    assert answers.missing_object_name(missing({"name": "a"})) == "a"
    assert [answers.missing_object_name(answer(404, body)) for body in (b"404 page not found", [])] == [None, None]


def test_api_response_raises_an_error_if_its_object_has_no_name_or_is_in_the_wrong_namespace() -> None:
    assert answers.require_metadata(MACHINE, "get a", "default") == answers.require_metadata(MACHINE, "get a", "")
    with pytest.raises(Unreachable, match=r"^get a: got a of namespace default, asked for other$"):
        answers.require_metadata(MACHINE, "get a", "other")
    for nameless in ({}, {"metadata": {"name": 5}}, []):
        with pytest.raises(Unreachable, match=r"^get a: an object has no metadata\.name$"):
            answers.require_metadata(nameless, "get a", "")


def test_api_discovery_maps_a_kind_to_its_resource_name_and_ignores_subresources() -> None:
    rows = [{"kind": "Box", "name": "boxen/status"}, {"kind": "Fox", "name": "foxes"}, {"kind": "Box", "name": "boxen"}]
    listed = answer(200, {"apiVersion": "v1", "kind": "APIResourceList", "resources": rows})
    assert [answers.find_resource_name(listed, "discover", kind) for kind in ("Box", "Fox", "Ox")] == [
        "boxen",
        "foxes",
        "",
    ]
    broken = answer(200, {"apiVersion": "v1", "kind": "APIResourceList", "resources": "boxen"})
    with pytest.raises(Unreachable, match=r"^discover: resources is 'boxen', expected a list of objects$"):
        answers.find_resource_name(broken, "discover", "Box")

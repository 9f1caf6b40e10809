"""A query passes only if it returns at least one sample and all samples are 1."""

import json
from dataclasses import replace
from urllib.parse import parse_qs, urlsplit

import pytest

from guards.checks.outcome import CheckState
from guards.checks.prometheus import evaluate_response
from guards.kube.api.exchange import Response
from guards.shared.check_specs import PrometheusCheck, decode_checks
from tests.support.api.faulty import reply
from tests.support.checks.sources import AUTHORITY, TOKEN, Source


def vector(*values: str) -> dict:
    samples = [{"metric": {"osd": str(number)}, "value": [1.5, value]} for number, value in enumerate(values)]
    return result("vector", samples)


def result(kind: str, value: object) -> dict:
    return {"status": "success", "data": {"resultType": kind, "result": value}}


def judged(body: object, status: int = 200) -> CheckState:
    return evaluate_response(Response(status, {}, reply(status, body).partition(b"\r\n\r\n")[2]), "url").state


@pytest.mark.parametrize("body", [vector("1"), vector("1", "1"), result("scalar", [1.5, "1"])])
def test_query_passes_if_all_samples_are_one_and_status_is_200(body: dict) -> None:
    assert judged(body) is CheckState.PASSING
    assert CheckState.PASSING not in (judged(body, 206), judged(body, 503))


@pytest.mark.parametrize(
    "body",
    [
        *(vector("1", other) for other in ("0", "2", "-1", "0.99", "NaN", "+Inf")),
        vector(),
        vector("1") | {"status": "error", "error": "timeout"},
        result("vector", None),
        result("vector", [{"metric": {}, "histogram": [1.5, {}]}]),
        result("scalar", [1.5, "0"]),
        result("string", [1.5, "1"]),
        result("matrix", [{"metric": {}, "values": [[1.5, "1"]]}]),
        {"status": "success"},
        [],
        b"<html>",
    ],
)
def test_check_does_not_pass_if_the_query_result_is_empty_malformed_or_has_a_value_other_than_1(body: object) -> None:
    assert judged(body) is not CheckState.PASSING


M3_LIMITED = '{"Series":1,"Datapoints":1,"TotalSeries":3,"Limited":true}'


@pytest.mark.parametrize(
    ("fields", "headers", "marker"),
    [
        ({"warnings": ["one store did not answer"]}, {}, "one store did not answer"),
        ({"isPartial": True}, {}, "isPartial"),
        ({"partial_response": "yes"}, {}, "partial_response"),
        ({"data": vector("1")["data"] | {"isPartial": True}}, {}, "isPartial"),
        ({"errorType": "timeout"}, {}, "timeout"),
        ({}, {"M3-Results-Limited": "max_fetch_series_limit_applied"}, "max_fetch_series_limit_applied"),
        ({}, {"m3-returned-data-limited": M3_LIMITED}, "m3-returned-data-limited"),
    ],
)
@pytest.mark.thorough
def test_health_check_fails_if_the_prometheus_response_is_marked_as_partial(
    source: Source, fields: dict, headers: dict, marker: str
) -> None:
    source.secrets["prom", "ca.crt"] = AUTHORITY.crt
    source.script = [reply(200, vector("1") | fields, **headers)]
    outcome = source.evaluator(PrometheusCheck(source.url, "up", "prom"))()
    assert outcome.state == CheckState.FAILING
    assert marker in outcome.message


@pytest.mark.parametrize(
    ("fields", "headers"),
    [
        ({"isPartial": False, "stats": {"seriesFetched": "1"}}, {}),
        ({"warnings": [], "error": "", "errorType": None}, {}),
        ({"infos": ["PromQL info: metric might not be a counter"]}, {}),
        (result("vector", [{"metric": {"partial": "true", "error": "none"}, "value": [1.5, "1"]}]), {}),
        ({}, {"M3-Returned-Data-Limited": M3_LIMITED.replace("true", "false"), "X-RateLimit-Limit": "100"}),
    ],
)
def test_check_passes_if_the_prometheus_response_is_not_flagged_as_partial(fields: dict, headers: dict) -> None:
    answer = Response(200, headers, json.dumps(vector("1") | fields).encode())
    assert evaluate_response(answer, "url").state is CheckState.PASSING


@pytest.fixture
def check(source: Source) -> PrometheusCheck:
    source.secrets |= {("prom", "token"): f"{TOKEN}\n".encode(), ("prom", "ca.crt"): AUTHORITY.crt}
    return PrometheusCheck(f"{source.url}/prefix/", 'up{job=~"a|b&c"} + 0 == bool 1', "prom")


@pytest.mark.thorough
def test_promql_query_is_sent_unchanged_with_the_bearer_token(source: Source, check: PrometheusCheck) -> None:
    source.script = [reply(200, vector("1", "0"))]
    outcome = source.evaluator(check)()
    assert outcome.state == CheckState.FAILING
    assert '{osd="1"} is 0' in outcome.message
    request = urlsplit(source.seen[0].path)
    assert (request.path, parse_qs(request.query)["query"]) == ("/prefix/api/v1/query", [check.query])
    assert source.seen[0].headers["authorization"] == f"Bearer {TOKEN}"


@pytest.mark.thorough
def test_redirect_is_not_followed_and_its_body_is_not_reported(source: Source, check: PrometheusCheck) -> None:
    source.script = [reply(302, TOKEN.encode(), Location=f"{source.url}/other"), reply(200, vector("1"))]
    outcome = source.evaluator(check)()
    assert outcome.state == CheckState.UNKNOWN
    assert len(source.seen) == 1
    assert TOKEN not in outcome.message


@pytest.mark.thorough
def test_check_result_omits_the_bearer_token_if_the_server_repeats_it_in_an_error(
    source: Source, check: PrometheusCheck
) -> None:
    source.script = [reply(401, {"status": "error", "error": f"invalid token {TOKEN}"})]
    assert TOKEN not in source.evaluator(check)().message


def test_missing_secret_fails_check_without_sending_a_query(source: Source, check: PrometheusCheck) -> None:
    source.secrets.clear()
    assert (source.evaluator(check)().state, source.connections) == (CheckState.FAILING, [])


def test_check_result_is_unknown_if_prometheus_closes_the_connection(source: Source, check: PrometheusCheck) -> None:
    source.on_connection = lambda connection: None
    assert source.evaluator(check)().state is CheckState.UNKNOWN


@pytest.mark.thorough
def test_prometheus_check_fails_if_the_query_response_is_too_large(source: Source, check: PrometheusCheck) -> None:
    source.script = [reply(200, vector("1") | {"padding": "x" * 2 * 1024 * 1024})]
    outcome = source.evaluator(check)()
    assert outcome.state == CheckState.FAILING
    assert "aggregate" in outcome.message


@pytest.mark.thorough
def test_x_scope_orgid_header_is_sent_only_if_a_tenant_is_configured(source: Source, check: PrometheusCheck) -> None:
    source.script = [reply(401, b"no org id"), reply(200, vector("1"))]
    assert "tenant" in source.evaluator(check)().message
    assert source.evaluator(replace(check, tenant="team-a|team_b"))().state is CheckState.PASSING
    assert [request.headers.get("x-scope-orgid") for request in source.seen] == [None, "team-a|team_b"]


@pytest.mark.parametrize("tenant", ["a\r\nAuthorization: x", "a\n", "a b", "a/b", "ä", "a|", "{{x}}", "a" * 151])
def test_parsing_a_prometheus_check_raises_value_error_if_its_tenant_id_is_invalid(tenant: str) -> None:
    row = {"name": "a", "stable_seconds": 0, "source": {"url": "u", "query": "q", "tenant": tenant}}
    with pytest.raises(ValueError, match="not a tenant ID"):
        decode_checks(json.dumps([row]))


LOGIN = {("prom", "username"): b"Aladdin\n", ("prom", "password"): b"open sesame\n"}
ENCODED = "QWxhZGRpbjpvcGVuIHNlc2FtZQ=="
"""The base64 credentials of the Basic authentication example in RFC 7617."""


@pytest.mark.thorough
def test_prometheus_query_uses_basic_authentication_if_the_secret_has_no_bearer_token(
    source: Source, check: PrometheusCheck
) -> None:
    source.secrets |= LOGIN
    source.script = [reply(200, vector("1"))]
    source.evaluator(check)()
    del source.secrets["prom", "token"]
    assert source.evaluator(check)().state is CheckState.PASSING
    assert [request.headers["authorization"] for request in source.seen] == [f"Bearer {TOKEN}", f"Basic {ENCODED}"]


@pytest.mark.thorough
def test_an_error_that_repeats_the_password_is_redacted(source: Source, check: PrometheusCheck) -> None:
    source.secrets |= LOGIN | {("prom", "token"): b""}
    source.script = [reply(401, {"status": "error", "error": f"{ENCODED} has open sesame"})]
    assert source.evaluator(check)().message == "query failed: (credential) has (credential)"


@pytest.mark.parametrize(
    ("key", "value", "named"),
    [("username", b"", "no username"), ("password", b"\n", "no password"), ("username", b"a:b", "colon")],
)
def test_check_with_incomplete_or_invalid_basic_auth_credentials_fails_without_a_request(
    source: Source, check: PrometheusCheck, key: str, value: bytes, named: str
) -> None:
    source.secrets |= LOGIN | {("prom", "token"): b"", ("prom", key): value}
    outcome = source.evaluator(check)()
    assert outcome.state == CheckState.FAILING
    assert named in outcome.message
    assert source.connections == []

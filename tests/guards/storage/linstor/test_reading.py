"""Reading LINSTOR: only GETs, with the least access; a failure is never healthy, and no response is ever quoted."""

import traceback
from contextlib import closing

import pytest

from guards.checks.evaluator import Evaluator
from guards.checks.outcome import CheckState
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.errors import Forbidden, KubeError
from guards.shared.check_specs import decode_checks, encode_checks
from guards.storage.copies import copies_of
from guards.storage.profile import load_storage_profile
from tests.support.checks.sources import TLS, kubeconfig
from tests.support.storage.linstor import ERROR, SECRET
from tests.support.storage.linstor_api import KEPT, PROXY, WIPED, LinstorApi
from workflows import Site
from workflows.connect.admin import explain_admin_risk

pytestmark = pytest.mark.thorough

PATHS = ["nodes", "resource-groups", "resource-definitions", "controller/properties"]
PATHS += ["view/resources", "view/storage-pools", "view/snapshots"]


def failure(client) -> KubeError:
    with pytest.raises(KubeError) as raised:
        copies_of(WIPED, client)
    return raised.value


@pytest.mark.parametrize("entry", [WIPED, KEPT])
def test_entry_may_only_read_and_proxies_to_one_service_after_consent(entry):
    profile = load_storage_profile(entry)
    (proxy,) = [grant for grant in profile.read_access_rules if "services/proxy" in grant.resources]
    assert not profile.write_access_rules
    assert not profile.needs_write_access
    assert {verb for grant in profile.read_access_rules for verb in grant.verbs} == {"get", "list"}
    assert (proxy.verbs, proxy.namespace, proxy.names) == (("get",), "piraeus-datastore", ("linstor-controller:3370",))
    assert explain_admin_risk(proxy)


def test_result_holds_nothing_but_names_from_the_responses(linstor, api, client):
    linstor.nodes["a"].pools["data"].reports = [ERROR]
    linstor.volumes["db"].replicas["b"].states = [SECRET]
    copies = copies_of(WIPED, client)
    assert copies.node_holds
    assert SECRET not in repr(copies)
    assert {method for method, _, _ in api.requests} == {"GET"}


@pytest.mark.parametrize("path", PATHS)
@pytest.mark.parametrize("reply", [(500, [{"message": SECRET}]), (200, SECRET), (200, [{"name": [SECRET]}])])
def test_bad_response_is_an_error_that_names_the_request_and_quotes_nothing(api, client, path, reply):
    api.replies["GET", f"{PROXY}/v1/{path}"] = reply
    error = failure(client)
    assert f"/v1/{path}" in str(error)
    assert SECRET not in "".join(traceback.format_exception(error))


@pytest.mark.parametrize("code", [302, 401])
def test_controller_that_wants_tls_or_a_token_is_unsupported(api, client, code):
    api.replies["GET", f"{PROXY}/v1/view/resources"] = code, SECRET
    assert "not supported" in str(failure(client))


def test_satellite_of_another_controller_is_unsupported(linstor, client):
    linstor.cluster_ref["externalController"] = {"url": "http://other.invalid"}
    assert "does not support" in str(failure(client))


def test_missing_permission_stays_recognisable_so_that_connect_is_advised(api, client):
    api.grants = [grant for grant in api.grants if "services/proxy" not in grant.resources]
    assert isinstance(failure(client), Forbidden)


@pytest.mark.parametrize("path", ["nodes", "resource-groups", "resource-definitions"])
def test_empty_list_in_place_of_a_denial_is_an_error(api, client, path):
    api.replies["GET", f"{PROXY}/v1/{path}"] = 200, []
    failure(client)


def test_controller_that_lists_nothing_at_all_is_an_error(linstor, client):
    linstor.nodes.clear()
    linstor.volumes.clear()
    failure(client)


def test_name_that_a_shell_would_interpret_reaches_no_command(linstor, client):
    linstor.volume("x; reboot", "a", phase="")
    assert "reboot" not in str(failure(client))


def test_exported_check_passes_fails_and_is_unknown_through_the_read_only_kubeconfig(linstor):
    (check,) = decode_checks(encode_checks(load_storage_profile(WIPED).checks))
    with closing(LinstorApi(linstor, TLS)) as api:
        unused = Connection("management", "", lambda: Endpoint(""))
        evaluate = Evaluator(check, "default", "homelab", unused, lambda *_: kubeconfig(api.url))
        assert evaluate().state is CheckState.PASSING
        linstor.leave("a")
        assert evaluate().state is CheckState.FAILING
        api.replies["GET", f"{PROXY}/v1/nodes"] = 503, SECRET
        assert evaluate().state is CheckState.UNKNOWN


def test_only_its_own_waiver_lets_the_check_pass_without_a_volume(linstor, client):
    def state_with(*waivers: str) -> CheckState:
        kinds = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
        config = {
            "image": {"name": "example.org/guards", "tag": "1"},
            "enforce": True,
            "storage": [{"kind": "linstor", "disks": "wiped"}],
            "clusters": [{"name": "homelab", "infrastructure": kinds, "preconditions": {"waive": list(waivers)}}],
        }
        (check,) = decode_checks(Site.model_validate(config).parameters_of("default", "homelab")["checks"])
        with closing(LinstorApi(linstor, TLS)) as api:
            unused = Connection("management", "", lambda: Endpoint(""))
            return Evaluator(check, "default", "homelab", unused, lambda *_: kubeconfig(api.url))().state

    linstor.require_tls()
    linstor.volume("x", place_count=2)
    waiver = "storage-setup/linstor/missing/apps/x"
    assert waiver in copies_of(WIPED, client).node_holds[0].remedies[-1].text
    assert state_with(waiver) is CheckState.PASSING
    assert state_with("last-copy", "storage-setup", f"{waiver}2") is CheckState.FAILING
    linstor.leave("a")
    assert state_with("storage-setup/linstor/missing/*") is CheckState.FAILING

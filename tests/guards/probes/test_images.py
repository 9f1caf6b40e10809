"""The precondition `images`, against loopback servers and a real registry."""

import hashlib
import json
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import urllib3

from guards.core.outcomes import Status
from guards.kube.ports import Object
from guards.probes import images
from guards.probes.image_lookup import MAX_REDIRECTS
from tests.support import registry
from tests.support.api.faulty import Faulty, Reply, reply, reset
from tests.support.checks.sources import AUTHORITY, TLS
from tests.support.probes.images import SECRET, environment, evaluated, metal3, patches, statuses, talos
from tests.support.probes.workers import stored, workers

FAILED, UNKNOWN, SKIPPED = Status.FAILED, Status.UNKNOWN, Status.SKIPPED


@pytest.fixture
def server() -> Iterator[Faulty]:
    with closing(Faulty()) as found:
        yield found


def challenge(realm: str) -> bytes:
    return reply(401, WWW_Authenticate=f'Bearer realm="{realm}",service="r",scope="repository:talos/installer:pull"')


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ([reply(200, Content_Length="9999999999", Content_Encoding="gzip")], []),
        ([reply(404)], [FAILED]),
        ([reply(410)], [FAILED]),
        ([reply(401)], [SKIPPED]),
        ([reply(403)], [SKIPPED]),
        ([reply(429)], [UNKNOWN]),
        ([reply(503)], [UNKNOWN]),
        ([reset], [UNKNOWN]),
        ([f"HEAD /os?key={SECRET}\r\n\r\n".encode()], [UNKNOWN]),
        ([reply(405), reply(200, Content_Length="9999999999")], []),
        ([reply(405), reply(404)], [FAILED]),
        ([reply(302, Location="/moved"), reply(200)], []),
        ([reply(302, Location=f"/moved?key={SECRET}"), reply(404)], [FAILED]),
        ([reply(302, Location="file:///image"), reply(200)], [UNKNOWN]),
        ([reply(302, Location="http://["), reply(200)], [UNKNOWN]),
        ([reply(302), reply(200)], [UNKNOWN]),
    ],
)
def test_image_precondition_maps_each_http_response_to_passed_failed_skipped_or_unknown(
    server: Faulty, script: list[Reply], expected: list[Status]
) -> None:
    server.script = list(script)
    assert statuses(metal3(f"{server.url}/os?key={SECRET}")) == expected
    assert (server.seen[0].method, server.seen[0].path) == ("HEAD", f"/os?key={SECRET}")


def test_image_precondition_gives_up_on_an_http_redirect_loop_and_reports_an_unknown_result(server: Faulty) -> None:
    server.script = [reply(302, Location="/os")]
    assert (statuses(metal3(f"{server.url}/os")), len(server.seen)) == ([UNKNOWN], MAX_REDIRECTS + 1)


def test_image_url_that_contains_credentials_is_not_requested(server: Faulty) -> None:
    url = server.url.replace("//", f"//user:{SECRET}@")
    assert (statuses(metal3(url)), server.seen) == ([SKIPPED], [])
    server.script = [reply(302, Location=url)]
    assert (statuses(metal3(server.url)), len(server.seen)) == ([UNKNOWN], 1)


def test_image_precondition_also_requires_the_checksum_file_unless_the_image_is_a_live_iso(server: Faulty) -> None:
    server.script = [reply(200), reply(404), reply(200), reply(404)]
    (missing,) = evaluated(metal3(f"{server.url}/os", f"{server.url}/os.sha256"))
    assert (missing.status, missing.object_name.rpartition("/")[2]) == (FAILED, "os.sha256")
    assert statuses(metal3(f"{server.url}/os", f"{server.url}/os.sha256", diskFormat="live-iso")) == []


@pytest.mark.thorough
def test_an_oci_url_needs_a_trusted_certificate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(Faulty(TLS)) as secure:
        secure.script = [reply(200)]
        objects = metal3(secure.url.replace("https", "oci") + "/os:1")
        assert statuses(objects) == [UNKNOWN]
        (tmp_path / "ca").write_bytes(AUTHORITY.crt)
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca"))
        assert (statuses(objects), secure.seen[0].path) == ([], "/v2/os/manifests/1")


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ([reply(200, {"token": "t"}), reply(200)], []),
        ([reply(200, {"access_token": "t"}), reply(404)], [FAILED]),
        ([reply(200, {"token": "t"}), reply(401)], [SKIPPED]),
        ([reply(403)], [SKIPPED]),
        ([reply(404)], [UNKNOWN]),
        ([reply(200, [])], [UNKNOWN]),
        ([reply(200, {"token": f"{SECRET}\nX: y"})], [UNKNOWN]),
    ],
)
def test_image_check_fetches_an_anonymous_token_if_the_registry_demands_authentication(
    server: Faulty, script: list[Reply], expected: list
) -> None:
    server.script = [challenge(f"{server.url}/token"), *script]
    assert statuses(talos(server.url)) == expected
    assert server.seen[1].path == "/token?service=r&scope=repository%3Atalos%2Finstaller%3Apull"
    assert [each.headers.get("authorization") for each in server.seen] == [None, None, "Bearer t"][: len(script) + 1]


def test_registry_token_is_neither_requested_from_nor_sent_to_a_different_plain_http_host(server: Faulty) -> None:
    with closing(Faulty()) as other:
        other.script, server.script = [reply(200)], [challenge(f"{other.url}/token")]
        assert (statuses(talos(server.url)), other.seen) == ([UNKNOWN], [])
        server.script = [challenge(f"{server.url}/token"), reply(200, {"token": "t"}), reply(307, Location=other.url)]
        assert statuses(talos(server.url)) == []
        assert "authorization" not in other.seen[0].headers


@pytest.mark.parametrize(
    ("codes", "expected"), [((404, 200), []), ((404, 404), [FAILED]), ((500, 404), [UNKNOWN]), ((401, 500), [SKIPPED])]
)
def test_an_image_is_missing_only_if_every_mirror_lacks_it(server: Faulty, codes: tuple, expected: list) -> None:
    server.script = [reply(code) for code in codes]
    assert statuses(talos(f"{server.url}/a", f"{server.url}/b")) == expected


def test_image_is_looked_up_once_for_all_pools_and_cached_only_if_it_was_found(server: Faulty) -> None:
    server.script, kept, objects = [reply(404), reply(200), reply(404)], {}, metal3(server.url)
    assert statuses(objects, kept=kept, pools=2) == [FAILED, FAILED]
    assert [statuses(objects, kept=kept, at=at) for at in (1, 600, 601)] == [[], [], [FAILED]]


@pytest.mark.thorough
def test_all_image_lookups_of_one_probe_share_a_single_time_limit(
    server: Faulty, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(images, "LOOKUP_SECONDS", 0.2)
    server.script = [server.hold]
    assert statuses(metal3(f"{server.url}/os", f"{server.url}/sum")) == [UNKNOWN, UNKNOWN]
    assert "/sum" not in [each.path for each in server.seen]


def test_image_is_not_looked_up_if_its_precondition_is_waived(server: Faulty) -> None:
    assert (statuses(metal3(f"{server.url}/os"), waive="missing-image/*/os"), server.seen) == ([SKIPPED], [])


def test_image_check_is_skipped_or_inconclusive_if_the_pools_image_cannot_be_determined() -> None:
    assert statuses(workers("DevMachineTemplate", {})) == [SKIPPED]
    assert statuses(workers("DevMachineTemplate", {}, {})) == [SKIPPED]
    assert statuses(workers("Metal3MachineTemplate", {"customDeploy": {"method": "x"}})) == [SKIPPED]
    assert statuses(workers("MetalMachineTemplate", {"serverRef": {"name": "x"}})) == [SKIPPED]
    assert statuses(metal3(f"file:///os?{SECRET}")) == [SKIPPED]
    assert statuses(metal3("")[:1]) == [UNKNOWN]
    assert statuses(workers("MetalMachineTemplate", {"serverClassRef": {"name": "absent"}})) == [UNKNOWN]
    assert statuses(workers("DevMachineTemplate", {}, {"strategicPatches": [f"[{SECRET}"]})) == [UNKNOWN]


@pytest.mark.parametrize(
    ("reference", "environments", "failed"),
    [
        (None, [environment("default")], []),
        (None, [environment("default", "old")], ["default"]),
        ({"name": "own"}, [environment("default", "old"), environment("own")], []),
        ({"name": "own"}, [environment("default"), environment("own", status="False")], ["own"]),
        ({"name": "own"}, [environment("default")], ["own"]),
    ],
)
def test_sidero_environment_fails_precondition_unless_its_kernel_and_initrd_are_downloaded(
    reference: Object, environments: list, failed: list
) -> None:
    objects = workers("MetalMachineTemplate", {"serverClassRef": {"name": "any"}})
    objects += [stored("ServerClass", "any", spec={"environmentRef": reference}), *environments]
    assert [(each.object_name, each.status) for each in evaluated(objects)] == [(name, FAILED) for name in failed]


def test_images_precondition_fails_if_a_sidero_server_class_patch_names_a_missing_installer_image(
    server: Faulty,
) -> None:
    server.script = [reply(404)]
    objects = workers("MetalMachineTemplate", {"serverClassRef": {"name": "any"}}, {})
    objects += [stored("ServerClass", "any", spec=patches(server.url)), environment("default")]
    assert statuses(objects) == [FAILED]


@pytest.mark.thorough
def test_image_precondition_passes_only_for_images_that_exist_in_a_real_container_registry(
    tmp_path: Path, must_have: Callable[[str], Any]
) -> None:
    if not registry.is_there():
        must_have("no docker-registry or skopeo")
    with registry.serving(tmp_path) as address, urllib3.PoolManager() as http:
        base, digest = f"http://{address}/v2/talos/installer", f"sha256:{hashlib.sha256(b'{}').hexdigest()}"
        upload = http.request("POST", f"{base}/blobs/uploads/").headers["Location"]
        assert http.request("PUT", f"{upload}&digest={digest}", body=b"{}").status == 201
        kind = "application/vnd.oci.image.manifest.v1+json"
        config = {"mediaType": "application/vnd.oci.image.config.v1+json", "digest": digest, "size": 2}
        manifest = json.dumps({"schemaVersion": 2, "mediaType": kind, "config": config, "layers": []})
        assert http.request("PUT", f"{base}/manifests/v1", body=manifest, headers={"Content-Type": kind}).status == 201
        pinned = f"talos/installer@sha256:{hashlib.sha256(manifest.encode()).hexdigest()}"
        names = ("talos/installer:v1", pinned, "talos/installer:v2", "talos/instaler:v1")
        assert [statuses(talos(f"http://{address}", image=name)) for name in names] == [[], [], [FAILED], [FAILED]]

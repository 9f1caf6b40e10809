"""The client over real TLS with each type of authority that Talos 1.15 generates, and keys in Talos' PEM formats."""

import ssl
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, mldsa

from guards.core.evidence import TalosAnswer
from guards.talos.ports import BadCredential
from guards.talos.talosconfig import validate_talosconfig
from tests.guards.talos.conftest import Lab, target
from tests.support.talos.pki import NOW, Authority, PrivateKey, talosconfig

pytestmark = pytest.mark.thorough
HOME = "127.0.0.1"
NEEDS_ML_DSA = pytest.mark.skipif(ssl.OPENSSL_VERSION_INFO < (3, 5), reason="OpenSSL before 3.5 has no ML-DSA")


def p384() -> PrivateKey:
    return ec.generate_private_key(ec.SECP384R1())


@pytest.fixture(params=[p384, pytest.param(mldsa.MLDSA65PrivateKey.generate, marks=NEEDS_ML_DSA, id="ML-DSA-65")])
def new_key(request: pytest.FixtureRequest) -> Callable[[], PrivateKey]:
    return request.param  # type: ignore[no-any-return]


@pytest.fixture
def lab(tmp_path: Path, new_key: Callable[[], PrivateKey]) -> Iterator[Lab]:
    made = Lab(tmp_path, Authority(new_key=new_key))
    made.file.write_text(talosconfig(made.authority, "os:operator"))
    yield made
    made.machines.close()


def test_machine_of_the_authority_answers(lab: Lab) -> None:
    machine = lab.machine("cp-1", HOME)
    (answer,) = lab.client().ask([target("cp-1", HOME)]).machines.values()
    assert isinstance(answer, TalosAnswer), answer
    assert machine.seen


def test_machine_of_another_authority_gets_no_request(lab: Lab, new_key: Callable[[], PrivateKey]) -> None:
    lab.authority = Authority(new_key=new_key)
    machine = lab.machine("cp-1", HOME)
    (answer,) = lab.client().ask([target("cp-1", HOME)]).machines.values()
    assert not isinstance(answer, TalosAnswer)
    assert machine.seen == []


def test_old_openssl_is_named_as_the_cause_only_for_ml_dsa(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ssl, "OPENSSL_VERSION_INFO", (3, 0, 0, 19, 0))
    classic, post_quantum = (
        talosconfig(Authority(new_key=each)).encode() for each in (p384, mldsa.MLDSA65PrivateKey.generate)
    )
    assert validate_talosconfig(Path("default.homelab"), classic, NOW).credential.roles == ("os:operator",)
    with pytest.raises(BadCredential, match="ML-DSA"):
        validate_talosconfig(Path("default.homelab"), post_quantum, NOW)

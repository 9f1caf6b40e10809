"""A private etcd and kube-apiserver without controllers, for CRDs that must not reach the test cluster."""

import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from ci.cluster.processes import GO_RUNTIME
from ci.cluster.settings import BIN, HERE
from tests.system.cluster.support.management import wait_for

LOOPBACK = "127.0.0.1"


@contextmanager
def private_api(folder: Path, address: str = LOOPBACK) -> Iterator[Path]:
    """Run etcd and kube-apiserver on free ports, and yield an admin kubeconfig.

    Data and logs go into `folder`. In the test cluster's network namespace, its Node's `address` lets pods connect.
    """
    pki = folder / "pki"
    subprocess.run([HERE / "pki.sh", pki, address, "none"], check=True)
    client, peer, port = _free_ports(3)
    clients, peers = f"http://{LOOPBACK}:{client}", f"http://{LOOPBACK}:{peer}"
    etcd = f"""--name local --data-dir {folder / "etcd"} --unsafe-no-fsync --log-level warn
        --listen-client-urls {clients} --advertise-client-urls {clients}
        --listen-peer-urls {peers} --initial-advertise-peer-urls {peers} --initial-cluster local={peers}"""
    apiserver = f"""--etcd-servers={clients} --bind-address={address} --secure-port={port}
        --advertise-address={address} --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24
        --tls-cert-file={pki}/apiserver.crt --tls-private-key-file={pki}/apiserver.key --client-ca-file={pki}/ca.crt
        --service-account-issuer=https://kubernetes.default.svc.cluster.local --authorization-mode=RBAC
        --service-account-key-file={pki}/sa.pub --service-account-signing-key-file={pki}/sa.key"""
    kubeconfig = folder / "kubeconfig"
    kubeconfig.write_text((pki / "admin.kubeconfig").read_text().replace(f"{LOOPBACK}:6443", f"{address}:{port}"))
    with _running("etcd", etcd, folder), _running("kube-apiserver", apiserver, folder) as server:

        def ready() -> bool:
            assert server.poll() is None, (folder / "kube-apiserver.log").read_text()[-2000:]
            command = [BIN / "kubectl", "--kubeconfig", kubeconfig, "get", "--raw", "/readyz"]
            return subprocess.run(command, capture_output=True, check=False).returncode == 0

        wait_for("the private API server", ready, 300, 2)
        yield kubeconfig


@contextmanager
def issuing_tokens(kubeconfig: Path) -> Iterator[None]:
    """Run kube-controller-manager for a private API server, with only the controller that fills in token Secrets."""
    pki = kubeconfig.parent / "pki"
    flags = f"""--kubeconfig={kubeconfig} --secure-port=0 --leader-elect=false --root-ca-file={pki}/ca.crt
        --controllers=serviceaccount-token-controller --service-account-private-key-file={pki}/sa.key"""
    with _running("kube-controller-manager", flags, kubeconfig.parent):
        yield


def _free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server((LOOPBACK, 0))).getsockname()[1] for _ in range(count)]


@contextmanager
def _running(program: str, flags: str, folder: Path) -> Iterator[subprocess.Popen[bytes]]:
    with (folder / f"{program}.log").open("wb") as log:
        process = subprocess.Popen([BIN / program, *flags.split()], stdout=log, stderr=log, env=os.environ | GO_RUNTIME)
    try:
        yield process
    finally:
        process.kill()
        process.wait()

"""Run `doctor` on a simulated installation, and change what its API server answers."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import Run
from tests.support.cli.installation import Installation

Change = Callable[[Installation], object]


@pytest.fixture
def doctor(run: Run, cluster: Installation, folder: Path) -> Run:
    file = kubeconfig(folder / "config", cluster.url)
    return lambda *argv: run("doctor", "--kubeconfig", str(file), *argv)


GROUP = "/apis/capi-rollout.github.io"
STATUS = f"{GROUP}/v1alpha1/namespaces/default/rolloutpermits/capi-rollout-homelab/status"
BINDING = "ValidatingAdmissionPolicyBinding"


def problems(doctor: Run, check: str) -> tuple[int, list[str]]:
    done = doctor("-o", "json")
    rows = [row for row in json.loads(done.stdout)["checks"] if row["check"] == check and row["result"] != "good"]
    return done.exit_code, [f"{row['seen']} {row['next']}" for row in rows]


def reply(path: str, answer: tuple[int, Any]) -> Change:
    return lambda cluster: cluster.replies.update({path: answer})

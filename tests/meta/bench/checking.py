"""`python -m tests.meta.bench.checking URL CHECKS TIMES MODULE...`: poll while evaluating checks, and print the peak
MiB.
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from importlib import import_module

from guards.checks import session
from guards.checks.evaluator import Evaluator
from guards.checks.outcome import CheckState
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters
from guards.shared.check_specs import decode_checks
from tests.meta.bench.poll import peak

PATIENCE = 300
"""The timeout of API requests and health checks, in seconds.

It is generous, so that a busy host does not fail the benchmark.
"""


def main(url: str, checks: str, times: str, *modules: str) -> None:
    for module in ("guards.start", *modules):
        import_module(module)
    session.CHECK_LIMITS = replace(session.CHECK_LIMITS, total_seconds=PATIENCE, read_seconds=PATIENCE)
    client = Client(Connection("bench", "default", lambda: Endpoint(url)))
    observer = Observer(client, client, Parameters.model_validate({"clusterName": "homelab"}))
    evaluators = [
        Evaluator(each, "default", "homelab", client.connection, dict.get, PATIENCE) for each in decode_checks(checks)
    ]
    with ThreadPoolExecutor(len(evaluators)) as threads:
        for _ in range(int(times)):
            outcomes = [threads.submit(each) for each in evaluators]
            observer.poll(observer.polled_kinds)
            assert {each.result().state for each in outcomes} == {CheckState.PASSING}, [
                each.result() for each in outcomes
            ]
    client.close()
    print(peak())


if __name__ == "__main__":
    main(*sys.argv[1:])

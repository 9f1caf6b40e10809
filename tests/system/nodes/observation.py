"""Measure a rollout from outside: writes through the API, etcd's voters, and the Nodes in service."""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

from tests.system.nodes.client import ConfigMaps, Gauge, Server, Servers, Writer, voters
from tests.system.nodes.lab import Lab, holds, log

Figures = dict[str, float]


@contextmanager
def observed(lab: Lab) -> Iterator[Figures]:
    """Yield figures that are filled in and logged when the block ends. Fail if an acknowledged write is lost."""
    figures: Figures = {}
    started, tls = time.monotonic(), lab.api_tls()
    with (
        closing(ConfigMaps(Server(lab.api_address, tls))) as store,
        closing(Server(lab.api_address, tls)) as api,
        closing(Servers(lambda: [f"{each}:2379" for each in lab.addresses("cp")], lab.etcd_tls())) as members,
    ):
        with ExitStack() as threads:
            writer = threads.enter_context(Writer(store))
            voting = threads.enter_context(Gauge(lambda: voters(members)))
            serving = threads.enter_context(Gauge(lambda: nodes_in_service(api)))
            yield figures
        figures |= {
            "seconds": round(time.monotonic() - started),
            "writes": len(writer.acknowledged),
            "lost": len(writer.lost()),
            "longest gap": round(writer.longest_gap(), 1),
            "fewest voters": min(voting.samples),
            "fewest nodes": min(serving.samples),
        }
    log(f"figures: {json.dumps(figures)}")
    assert figures["writes"] > figures["seconds"] / 2
    assert figures["lost"] == 0


def nodes_in_service(api: Server) -> int:
    nodes = api.call("/api/v1/nodes")["items"]
    return sum(holds(each, "Ready") and not each["spec"].get("unschedulable") for each in nodes)

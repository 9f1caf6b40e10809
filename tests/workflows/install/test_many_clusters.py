"""A warning that applies to several clusters is printed once."""

from dataclasses import replace

import pytest

from workflows.doctor.catalogue import CHECKS
from workflows.doctor.rows import unknown
from workflows.doctor.table import distinct
from workflows.init import found


@pytest.mark.thorough
@pytest.mark.parametrize("command", ["init", "install --no-apply --no-connect"])
def test_warning_of_six_clusters_is_printed_once(run, cluster, monkeypatch, command):
    discover = found.clusters

    def six_clusters(*arguments):
        (homelab,) = discover(*arguments)
        return [replace(homelab, name=name) for name in "abcdef"]

    monkeypatch.setattr(found, "clusters", six_clusters)
    cluster.remove("Deployment", "cacppt")
    output = run(*command.split(), "--image", "registry.test/lab/guards:1").stderr
    (warning,) = (line for line in output.splitlines() if "it may not be gated" in line)
    assert warning.startswith("default/a, default/b, default/c, default/d, default/e, default/f: ")
    assert output.count("will look for its storage") == 1


def test_rows_are_merged_only_if_their_advice_is_the_same():
    rows = [unknown("old", advice).about(name) for name, advice in {"a": "fix", "b": "wait", "c": "fix"}.items()]
    assert [row.seen for _, row in distinct((CHECKS[0], row) for row in rows)] == ["a, c: old", "b: old"]

"""A warning that applies to several clusters is printed once."""

from dataclasses import replace

import pytest

from workflows.doctor.catalogue import CHECKS
from workflows.doctor.prerequisites import format_warning
from workflows.doctor.rows import failure_row, good, warning_row
from workflows.doctor.table import merge_across_clusters
from workflows.init import found
from workflows.install.setup import select_rows_to_show


@pytest.mark.thorough
@pytest.mark.parametrize("command", ["init", pytest.param("install --no-apply --no-connect", marks=pytest.mark.deep)])
def test_warning_of_six_clusters_is_printed_once(run, cluster, monkeypatch, command):
    discover = found.discover_clusters

    def six_clusters(*arguments):
        (homelab,) = discover(*arguments)
        return [replace(homelab, name=name) for name in "abcdef"]

    monkeypatch.setattr(found, "discover_clusters", six_clusters)
    cluster.remove("Deployment", "cacppt")
    output = run(*command.split(), "--image", "registry.test/lab/guards:1").stderr
    (warning,) = (line for line in output.splitlines() if "it may not be gated" in line)
    assert warning.startswith("default/a, default/b, default/c, default/d, default/e, default/f: ")
    assert output.count("will look for its storage") == 1


def test_rows_are_merged_only_if_their_advice_is_the_same():
    rows = [
        warning_row("old", advice).for_cluster(name) for name, advice in {"a": "fix", "b": "wait", "c": "fix"}.items()
    ]
    assert [row.message for _, row in merge_across_clusters((CHECKS[0], row) for row in rows)] == [
        "a, c: old",
        "b: old",
    ]


def test_install_repeats_a_failure_but_no_warning():
    check, old, new, failure = CHECKS[0], warning_row("old"), warning_row("new"), failure_row("broken")
    notes = [format_warning(check, old.for_cluster("a, b")), format_warning(check, failure)]
    rows = [good("fine"), old.for_cluster("a"), old.for_cluster("b"), new, failure]
    assert select_rows_to_show([(check, row) for row in rows], notes) == [(check, new), (check, failure)]

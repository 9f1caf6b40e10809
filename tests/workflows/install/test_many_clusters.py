"""A warning that applies to several clusters is printed once."""

from dataclasses import replace

import pytest

from workflows.doctor.catalogue import CHECKS
from workflows.doctor.prerequisites import as_warning
from workflows.doctor.rows import bad, good, unknown
from workflows.doctor.table import distinct
from workflows.init import found
from workflows.install.setup import left_to_show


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


def test_install_repeats_a_failure_but_no_warning():
    check, old, new, failure = CHECKS[0], unknown("old"), unknown("new"), bad("broken")
    notes = [as_warning(check, old.about("a, b")), as_warning(check, failure)]
    rows = [good("fine"), old.about("a"), old.about("b"), new, failure]
    assert left_to_show([(check, row) for row in rows], notes) == [(check, new), (check, failure)]

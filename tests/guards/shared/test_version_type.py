"""How versions are read, ordered and printed."""

import copy
import pickle
from itertools import pairwise

import pytest

from guards.shared.versions import Version, parse_minor_version, parse_version, scan_version


@pytest.mark.parametrize(
    ("text", "parsed", "scanned"),
    [
        ("v1.35.2", (1, 35, 2), (1, 35, 2)),
        ("1.35", (1, 35), (1, 35)),
        ("v1.35.0-rc.1", (1, 35, 0), (1, 35, 0, 1)),
        ("v1.35.0+rke2r1", (1, 35, 0), (1, 35, 0, 2, 1)),
        ("v1.35.x", (1, 35), (1, 35)),
        ("stable-1.35", None, (1, 35)),
        ("v1", None, (1,)),
        ("latest", None, ()),
        ("", None, ()),
    ],
)
def test_parsing_takes_the_leading_numbers_and_scanning_all(text, parsed, scanned):
    assert parse_version(text) == parsed
    assert parse_minor_version(text) == (parsed and parsed[:2])
    assert scan_version(text) == scanned


def test_versions_are_ordered_by_number_and_then_by_build():
    ordered = ["", "v1.9.9", "v1.10", "v1.10.0", "v1.10.0+rke2r1", "v1.10.0+rke2r2", "v1.10.1", "v2.0.0"]
    assert all(scan_version(older) < scan_version(newer) for older, newer in pairwise(ordered))


def test_parts_of_a_version_are_versions():
    version = scan_version("v1.35.2+k3s1")
    assert (str(version.release), version.minor.tag, version.add_minors(-1).tag) == ("1.35.2", "v1.35", "v1.34")
    assert version.release.has_patch
    assert not version.minor.has_patch


@pytest.mark.parametrize(("other", "agrees"), [("1.34", True), ("1.34.2", True), ("1.34.3", False), ("1.35", False)])
def test_versions_agree_in_the_numbers_that_both_have(other, agrees):
    assert Version(1, 34, 2).agrees_with(scan_version(other)) is agrees
    assert scan_version(other).agrees_with(Version(1, 34, 2)) is agrees


def test_version_survives_a_copy():
    assert copy.deepcopy(Version(1, 35)).tag == pickle.loads(pickle.dumps(Version(1, 35))).tag == "v1.35"

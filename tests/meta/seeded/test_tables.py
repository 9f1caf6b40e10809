"""Fast checks that the tables of seeded bugs still match the code, without the minutes needed to try each bug."""

import re

import pytest

from tests.meta.mutation.tables import modules
from tests.meta.seeded.test_seeded_bugs import BUGS, ROOT

pytestmark = pytest.mark.deep  # like the bugs themselves, so that renaming a variable fails no other run


def test_seeded_bug_names_are_unique() -> None:
    assert len({bug.name for bug in BUGS}) == len(BUGS) > 0


def test_each_injected_bug_matches_exactly_one_place_in_its_source_file() -> None:
    texts = {bug.file: (ROOT / bug.file).read_text() for bug in BUGS}
    found = {bug.name: texts[bug.file].count(bug.old) for bug in BUGS if bug.old != bug.new}
    assert found == dict.fromkeys((bug.name for bug in BUGS), 1)


def test_each_seeded_bug_names_an_existing_test() -> None:
    named = {bug.name: bug.test.partition("[")[0].split("::") for bug in BUGS}
    texts = {file: (ROOT / file).read_text() for file, _ in named.values()}
    lost = [bug for bug, (file, test) in named.items() if not re.search(rf"^def {test}\(", texts[file], re.MULTILINE)]
    assert not lost


def test_no_bug_is_seeded_in_a_module_all_of_whose_mutants_are_tried() -> None:
    assert {bug.file for bug in BUGS} & {module.path for module in modules() if module.whole} == set()

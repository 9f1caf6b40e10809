"""An interrupted run of the mutation tests is resumed, unless anything has changed."""

from pathlib import Path

from tests.meta.mutation.kept import Judgement, Kept


def test_cached_mutation_test_result_is_reused_until_a_source_file_changes(tmp_path: Path) -> None:
    source = tmp_path / "quorum.py"
    source.write_text("votes = 2")
    judgement = Judgement("guards/quorum.py  50  49", ("one survived",))
    Kept(tmp_path, [source]).write("guards/quorum.py", judgement)

    assert Kept(tmp_path, [source]).read("guards/quorum.py") == judgement
    assert Kept(tmp_path, [source]).read("guards/ladder.py") is None
    source.write_text("votes = 3")
    assert Kept(tmp_path, [source]).read("guards/quorum.py") is None

import pytest

from tests.rollouts.unattended.sequences import Sequence


def cases():
    """Yield each seed with and without `stopUntilSubmit`. The first seeds run in CI, and take turns with the key."""
    for seed in range(40):
        for has_key in (False, True):
            mark = pytest.mark.thorough if seed < 6 and has_key == bool(seed % 2) else pytest.mark.deep
            yield pytest.param(seed, has_key, marks=mark, id=f"{seed}-until-submit" if has_key else str(seed))


@pytest.mark.parametrize("play", [Sequence.play, Sequence.play_after_a_stop, Sequence.play_against_a_stop])
@pytest.mark.parametrize(("seed", "has_key"), list(cases()))
def test_the_judge_accepts_a_sequence_of_ordinary_events(seed, has_key, play):
    sequence = Sequence(seed, stopUntilSubmit=str(has_key).lower())
    play(sequence)
    assert all(removal.permitted for removal in sequence.site.judge.removals.values())
    assert not sequence.site.etcd_quorum_lost

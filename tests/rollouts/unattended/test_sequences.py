import pytest

from tests.rollouts.unattended.sequences import Sequence

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize(
    "play",
    [
        Sequence.play,
        Sequence.play_with_waiting_workers,
        Sequence.play_after_a_stop,
        Sequence.play_against_a_stop,
        Sequence.play_with_a_lost_lease,
        Sequence.play_under_a_health_check,
        Sequence.play_machine_by_machine,
    ],
)
@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 40))])
def test_the_judge_accepts_a_sequence_of_ordinary_events(seed, play):
    sequence = Sequence(seed)
    play(sequence)
    assert all(removal.permitted for removal in sequence.site.judge.removals.values())
    assert not sequence.site.etcd_quorum_lost


@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 40))])
def test_the_judge_accepts_a_rollout_that_goes_pool_by_pool(seed):
    sequence = Sequence(seed, workers={"w": 2, "x": 2})
    sequence.play_pool_by_pool()
    assert all(removal.permitted for removal in sequence.site.judge.removals.values())
    assert not sequence.site.etcd_quorum_lost

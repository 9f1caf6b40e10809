"""The notice about a lost quorum, beside which no other notice advises anything but to stop removals."""

from collections.abc import Iterable, Iterator

from guards.core.rollout.tracking.lost_quorum import brakes_among, find_lost_quorum
from guards.shared.messages.sentences import as_sentence
from workflows.live.insight import Insight, Level
from workflows.live.situation import Situation


def lost_quorum_notices(situation: Situation) -> Iterator[Insight]:
    loss = find_lost_quorum(situation.poll)
    if loss is None:
        return
    yield Insight(
        level=Level.ERROR,
        rule="quorum",
        what=f"{as_sentence(loss.cause)[:-1]}: {loss.reason}",
        impact=f"{loss.action.capitalize()}, and delete nothing.",
        headline=as_sentence(loss.headline)[:-1],
        details=(loss.reason,),
        remedies=loss.remedies,
        avoid=(
            "Do not delete, reset or reinstall a control-plane machine: its disk holds etcd's data.",
            "Do not open the gate, scale the control plane or start a run.",
        ),
    )


def notices_heeding_quorum(situation: Situation, notices: Iterable[Insight]) -> list[Insight]:
    """Return the notices as they are, unless etcd has lost its quorum. This is `heed_lost_quorum` for a command."""
    errors = list(lost_quorum_notices(situation))
    return [*errors, *map(_with_brakes_only, notices)] if errors else list(notices)


def _with_brakes_only(notice: Insight) -> Insight:
    brakes = brakes_among(notice.remedies)
    commands = tuple(command for brake in brakes for command in brake.commands)
    advice = {"remedies": brakes, "commands": commands, "runs": (), "choices": (), "avoid": ()}
    return notice.model_copy(update=advice | {"what": notice.cause or notice.what})

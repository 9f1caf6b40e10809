"""Record the remedies that are offered, with the machines that each would remove if it were taken blindly."""

import json

from tests.rollouts.replicated.advice import SCALE, Rank, commands_in, remedies_in
from tests.rollouts.replicated.disturbances import CLUSTER
from tests.rollouts.replicated.model.facts import Offer, Offered, State
from tests.rollouts.replicated.recorder import Recorder
from tests.rollouts.replicated.terminal import Terminal


def record_explain(recorder: Recorder, terminal: Terminal) -> tuple[Offered, ...]:
    remedies = json.loads(terminal.run(f"capi-rollout explain {CLUSTER} -o json").stdout)["remedies"]
    steps = ((f"{step['text']}: {step['command']}" for step in (*each["first"], each)) for each in remedies)
    texts = ("; then ".join(step.removesuffix(": ") for step in each) for each in steps)
    return _record(
        recorder, [(text, each["loss"]) for text, each in zip(texts, remedies, strict=True)], recorder.cluster.seconds
    )


def record_message(recorder: Recorder, message: str, at: float) -> tuple[Offered, ...]:
    """Record a run's message as of the end of the step that wrote it. The exit handler only repeats it."""
    return _record(recorder, [(text, "") for text in remedies_in(message)], at)


def _record(recorder: Recorder, remedies: list[tuple[str, str]], at: float) -> tuple[Offered, ...]:
    state = recorder.history.between(at, at)[-1]
    offered = tuple(_offered(text, loss, recorder, state) for text, loss in remedies)
    recorder.history.offers.append(Offer(at, state, offered))
    return offered


def _offered(text: str, loss: str, recorder: Recorder, state: State) -> Offered:
    history, commands = recorder.history, commands_in(text)
    removes = {name for each in commands if each.rank >= Rank.DELETE for name in each.machines}
    if SCALE.search(text) and not recorder.cluster.scenario.strict:
        removes |= {name for each in commands for name in each.marked}
    named = {name for each in commands if each.rank is Rank.NAME for name in each.machines}
    named -= {name for run in history.runs[-1:] for name in run.named}
    existing = state.machines.keys()
    discards = any(" gate skip " in each.command for each in commands)
    return Offered(text, loss, tuple(sorted(removes & existing)), tuple(sorted(named & existing)), discards)

"""The storage step: it calls a system's functions in the order, and under the rules, that all systems share."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from typing import TypeVar

from guards.kube.errors import Forbidden, KubeError
from guards.kube.fields import created, instant, items, required, string_map, text
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import Phase
from guards.storage.capacity import shortage
from guards.storage.profile import Profile
from guards.storage.receipt import VERSION, Receipt, other_receipts, owner, read_receipt
from guards.storage.rules import Nodes, NodeState, may_return, objection
from guards.storage.steps import FRESH, Action, Call, Record, Refused, System, node_named

T = TypeVar("T")

PAUSE = 5.0
LAST_RELEASE = 30.0
"""For how many seconds a step that has failed tries to undo what was prepared."""
PROMPT_AFTER = 240.0
"""For how many seconds a system may use a successor's disks by itself, before the step prompts it."""
DENIALS = 3
"""The number of consecutive 401 or 403 responses that end the step. A starting API server can send a few."""


@dataclass(frozen=True, slots=True)
class Sequence:
    """One run of the step, for one phase and one machine."""

    phase: Phase
    call: Call
    system: System
    profile: Profile
    monotonic: Callable[[], float]

    def run(self, end: float) -> str:
        """Do the phase's work and return the hook's result. Raises Refused, at the latest soon after `end`."""
        if self.phase is Phase.BEFORE_MACHINE:
            return self._before(end)
        if self.phase is Phase.AFTER_MACHINE:
            self._after(end)
        else:
            self._release(None, end)
        return ""

    def _before(self, end: float) -> str:
        receipt = self._persist(self._record, end)
        result = receipt.text()
        if receipt.record:
            try:
                others = other_receipts(self.call.entry, self.call.values)
                step = self._of(receipt, others)
                self._persist(lambda: step._apply(self.system.prepare, receipt.record), end)
            except Refused as refusal:
                raise self._released(refusal, receipt.record) from None
        return result

    def _record(self) -> Receipt:
        name = self.call.values["node"]
        node = self._node(name) or NodeState("", "", reports=False, ready_since=None)
        record = self.system.record(self.call) if name else {}
        self.call.say(f"recorded on Node {name or '(none)'}: {record or 'nothing'}")
        retried = bool(other_receipts(self.call.entry, self.call.values))
        return Receipt(VERSION, *owner(self.call.entry, self.call.values), node.uid, node.boot_id, record, retried)

    def _after(self, end: float) -> None:
        entry, values = self.call.entry, self.call.values
        try:
            receipt = read_receipt(entry, values)
        except Refused as refusal:
            manual = f"; nothing was discarded. By hand: {self.profile.manual or 'see docs/storage.md'}"
            raise self._released(Refused(f"{refusal}{manual}"), None) from refusal
        if not receipt.record:
            self.call.say(f"{entry.kind} kept nothing on {receipt.machine}")
            return
        try:
            if may_return(entry, values):
                self._persist(partial(self.system.await_return, self.call, receipt.record), end)
            else:
                # What a retried successor has left behind may keep the next one from getting its disks.
                lost = [each for each in other_receipts(entry, values) if each.machine != values["successor"]]
                for each in (receipt, *lost):
                    self._persist(partial(self._of(each, (receipt, *lost))._discard, each, {}), end)
            if values["successor"] and not receipt.retried:  # the step of the first machine waits for its capacity
                self._await_capacity(receipt.record, end)
        except Refused as refusal:
            raise self._released(refusal, receipt.record) from None
        self._release(receipt.record, max(end, self.monotonic() + LAST_RELEASE))

    def _of(self, receipt: Receipt, receipts: Iterable[Receipt]) -> "Sequence":
        """Return the step for one of a replacement's machines, with the records of the others."""
        values = {**self.call.values, "machine": receipt.machine, "node": receipt.node}
        others = tuple(each.record for each in receipts if each is not receipt)
        return replace(self, call=replace(self.call, values=values, others=others, retried=receipt.retried))

    def _discard(self, receipt: Receipt, first_seen: dict[NodeState | None, datetime]) -> None:
        """Discard what is left. Raises Refused unless nothing was, so that new evidence confirms the actions.

        `first_seen` collects, across attempts, when each state of the new Node was first read.
        """

        def remaining(call: Call, record: Record) -> list[Action]:
            old, new, now = self._node(receipt.node), self._node(call.values["successor_node"]), call.reader.now()
            nodes = Nodes(old, new, first_seen.setdefault(new, now))
            if why := objection(call.entry, call.values, receipt, nodes, now):
                raise Refused(why)
            return self.system.discard(call, record)

        if done := self._apply(remaining, receipt.record):
            raise Refused(f"not yet confirmed: {done[-1].text}")

    def _await_capacity(self, record: Record, end: float) -> None:
        require = partial(self._require_capacity, record)
        try:
            self._persist(require, min(end, self.monotonic() + PROMPT_AFTER))
        except Refused as refusal:
            if refusal.final:
                raise
            try:
                self._apply(self.system.prompt, record)
            except (Refused, KubeError) as error:  # the capacity may still come, and its absence is what to report
                self.call.say(f"not done: {error}")
            self._persist(require, end)

    def _require_capacity(self, record: Record) -> None:
        call, capacities = self.call, self.system.capacity(self.call, record)
        annotations = string_map(node_named(call, call.values["successor_node"]) or {}, "annotations")
        if found := shortage(call.entry, call.values, capacities, annotations):
            raise Refused(found[0], remedies=found[1])

    def _release(self, record: Record | None, end: float) -> None:
        if self.profile.steps[self.phase].changes:
            self._persist(lambda: self._apply(self.system.release, record), end)

    def _released(self, refusal: Refused, record: Record | None) -> Refused:
        """Undo what was prepared, and return the refusal with any failure to do so."""
        try:
            self._release(record, self.monotonic() + LAST_RELEASE)
        except Refused as failure:
            return Refused(f"{refusal}; undoing the preparation failed too: {failure}")
        return refusal

    def _apply(self, decide: Callable[[Call, T], list[Action]], record: T) -> list[Action]:
        """Apply and return the actions of `decide`. Raises Refused once their evidence is stale."""
        began = self.monotonic()
        actions = decide(self.call, record)
        for action in actions:
            if self.monotonic() - began > FRESH:
                raise Refused(f"the evidence is older than {FRESH:.0f}s, so this was not done: {action.text}")
            self.call.say(action.text)
            action.apply()
        return actions

    def _persist(self, attempt: Callable[[], T], end: float) -> T:
        return persist(self.call, self.monotonic, attempt, end)

    def _node(self, name: str) -> NodeState | None:
        if (node := node_named(self.call, name)) is None:
            return None
        ready = next((each for each in items(node, "status", "conditions") if text(each, "type") == "Ready"), {})
        status = text(ready, "status")
        # The kubelet's clock sets the transition, and may be behind.
        since = max(created(node), instant(ready, "lastTransitionTime") or created(node))
        return NodeState(
            required(node, "metadata", "uid"),
            text(node, "status", "nodeInfo", "bootID"),
            reports=status in ("True", "False"),
            ready_since=since if status == "True" else None,
        )


def persist(call: Call, monotonic: Callable[[], float], attempt: Callable[[], T], end: float) -> T:
    """Repeat `attempt` until it succeeds. Raises Refused if a refusal is final, or lasts until `end`."""
    said, denials = "", 0
    while True:
        try:
            return attempt()
        except Refused as refusal:
            why, denials = refusal, 0
        except Forbidden as error:
            connect = cli_hint("connect", call.values["cluster"], call.values["namespace"])
            why, denials = Refused(f"{error}; next: {connect}", final=denials + 1 >= DENIALS), denials + 1
        except KubeError as error:
            why, denials = Refused(str(error)), 0
        if why.final or monotonic() + PAUSE > end:
            raise why
        if str(why) != said:
            call.say(f"waiting: {(said := str(why))}")
        call.sleep(PAUSE)

"""The advice to repeat a run with `--replace` keeps the word that the run needs, and says what that can lose."""

import pytest

from guards.core.wording import commands
from guards.shared.messages.remedies import Risk, new_run_remedy, suggest_rerun
from tests.support.gate.polls import make_poll


@pytest.mark.parametrize("build", [suggest_rerun, new_run_remedy])
@pytest.mark.parametrize(("name", "word", "keeps"), [("w-1", "w-1", True), ("w-1", "", False), ("w-9", "w-9", False)])
def test_word_is_kept_while_the_machine_exists(build, name, word, keeps):
    remedy = build(commands.submit(make_poll(w="new+broken new new", replace_machine=name, repair_machines=word)))
    assert (remedy.run.replaced_machine, remedy.run.data_exists_elsewhere) == (name, keeps)
    assert remedy.loss is (Risk.DATA if keeps else Risk.NOTHING)


def test_run_with_replace_is_never_advised_to_open_the_gate():
    poll = make_poll(w="old old old", replace_machine="w-2")
    remedy = commands.override_remedy(poll, poll.snapshot.find_machine("w-2"), "let it go")
    assert [command.split()[1] for command in remedy.commands] == ["stop", "submit"]

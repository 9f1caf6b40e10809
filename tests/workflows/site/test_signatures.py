"""A section shows its keys to `help` and to editors, although its validator is built only when it is needed."""

import inspect

from workflows.site.sections.forms import ConfigSection


def test_unused_section_has_its_keys_in_its_signature() -> None:
    class Parent(ConfigSection):
        first_key: int = 0

    assert list(inspect.signature(Parent).parameters) == ["firstKey"]

    class Child(Parent):
        second: int = 0

    assert list(inspect.signature(Child).parameters) == ["firstKey", "second"]

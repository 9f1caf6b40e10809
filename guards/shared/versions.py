"""The one type for the versions of Kubernetes, Talos, etcd and the controllers, and the ways to read one from text.

The parse functions are for text that may be no version, such as an image's tag, and ignore any suffix. `scan_version`
is for ordering the versions of pools and machines, where a new build of the same release is an upgrade too.
"""

import re
from typing import Self

_LEADING_NUMBERS = re.compile(r"v?(\d{1,9})\.(\d{1,9})(?:\.(\d{1,9}))?")
_NUMBER = re.compile(r"\d+")
_COMPLETE_LENGTH = 3  # major, minor and patch


class Version(tuple[int, ...]):
    """The numbers of a version, which compare as a tuple: 1.9 < 1.10 < 1.10.0. One without numbers is false."""

    __slots__ = ()

    def __new__(cls, *numbers: int) -> Self:
        return super().__new__(cls, numbers)

    def __getnewargs__(self) -> tuple[int, ...]:  # for `copy` and `pickle`
        return tuple(self)

    def __str__(self) -> str:
        return ".".join(map(str, self))

    @property
    def tag(self) -> str:
        """The version with its prefix, such as `v1.35.2`."""
        return f"v{self}"

    @property
    def minor(self) -> Version:
        """The minor version, such as 1.35 for 1.35.2."""
        return Version(*self[:2])

    @property
    def release(self) -> Version:
        """The version without the numbers of a suffix."""
        return Version(*self[:_COMPLETE_LENGTH])

    @property
    def has_patch(self) -> bool:
        return len(self) >= _COMPLETE_LENGTH

    def add_minors(self, count: int) -> Version:
        """Return the minor version that is `count` later, or earlier if that is negative."""
        return Version(self[0], self[1] + count)

    def agrees_with(self, other: Version) -> bool:
        """Return whether the numbers that both versions have are equal, as for 1.34 and 1.34.2."""
        return self[: len(other)] == other[: len(self)]


def parse_version(text: str) -> Version | None:
    """Return the two or three numbers with which the text begins, after an optional `v`. None if it does not."""
    match = _LEADING_NUMBERS.match(text)
    return Version(*(int(number) for number in match.groups() if number)) if match else None


def parse_minor_version(text: str) -> Version | None:
    version = parse_version(text)
    return version.minor if version else None


def scan_version(text: str) -> Version:
    """Return every number in the text, so that v1.35.0+rke2r1 precedes v1.35.0+rke2r2.

    Text without a number precedes every version. Unlike in SemVer, v1.35.0-rc.1 follows v1.35.0.
    """
    return Version(*map(int, _NUMBER.findall(text)))

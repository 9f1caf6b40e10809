"""Remove from a bootstrap provider's error whatever may be a secret of the Talos machine configuration.

The error can quote any part of the configuration, so secrets are recognized by their form: quoted text, the value after
a word such as `token=`, and long words. Field paths stay, because they tell the operator what to fix:

    machine.network.hostname: invalid value "abc"   ->   machine.network.hostname: invalid value …
"""

import re

_MAX_REDACTION_INPUT_CHARS = 640  # twice `conditions.MAX_CAUSE_CHARS`
"""How much of a line is searched for secrets. The rest is dropped, which bounds the work on a huge message."""
_SENSITIVE_TEXT = re.compile(
    r"""
      [`"].*[`"] | [`"].* | (?<!\w)'.* | [{\[].*                    # quoted values, and dumps of structures
    | (?<=://)\S+(?=@)                                              # credentials in a URL
    # everything after a sensitive word that is followed by a colon or an equals sign:
    | (?<=[:=])(?:(?<=password.)|(?<=passphrase.)|(?<=token.)|(?<=secret.)|(?<=key.)|(?<=auth.)).+
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""The parts of an error that may be secret, including whatever follows a word such as `token=` or `password:`."""
_LONG_WORD = re.compile(r"[\w+/=.-]{16,}")
"""A word that is long enough to be a key or a token. It is redacted unless it looks like a field path."""
_FIELD_NAME = re.compile(
    r"""
                                  # nothing, as before the leading slash of a JSON pointer
    | - | \d{1,3}                 # the end of a list in a JSON patch, or a list index
    | v1alpha1
    | [A-Za-z][a-z]{1,15}         # a name in camel case, such as certSANs: its first word,
      ([A-Z][a-z]{2,15}){0,4}     # further words,
      ([A-Z]{2,4}s?)?             # and a final acronym
    """,
    re.VERBOSE,
)
"""One segment of a field path. The tight bounds make it unlikely that a random key passes for a name."""


def redact_config(message: str) -> str:
    """Return a bootstrap error message without the parts that may quote the Talos configuration.

    These are the lines after the first, where Talos appends the rejected YAML, and the values that decoders quote.
    """
    first_line, _, other_lines = message.strip().partition("\n")
    line = _SENSITIVE_TEXT.sub("…", first_line[:_MAX_REDACTION_INPUT_CHARS])
    line = _LONG_WORD.sub(_redact_unless_field_path, line)
    return f"{line} …" if other_lines else line


def _redact_unless_field_path(match: re.Match[str]) -> str:
    word = match[0]
    is_field_path = all(_FIELD_NAME.fullmatch(name) for name in re.split(r"[./]", word))
    return word if is_field_path else "…"

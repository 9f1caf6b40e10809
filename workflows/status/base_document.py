"""The base class of everything that `-o json` prints."""

from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel


class Document(BaseModel):
    """What all documents for programs have in common."""

    model_config = ConfigDict(
        frozen=True,
        alias_generator=to_camel,
        populate_by_name=True,
        use_attribute_docstrings=True,  # the schema has them
        json_schema_serialization_defaults_required=True,  # they are always printed
    )

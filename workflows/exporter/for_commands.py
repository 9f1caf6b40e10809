"""Run an export for the commands `export` and `install`, and turn its errors into exit codes."""

from pathlib import Path
from typing import TYPE_CHECKING

from guards.exits import Exit
from workflows.terminal.problem import CommandError

if TYPE_CHECKING:
    from workflows.exporter.files import Exported
    from workflows.site import Site


def export_files(site: Site, root: Path, *, check: bool, image: bool = False, only: str | None = None) -> Exported:
    """Export the site, and raise `CommandError` if that fails. The arguments are those of `workflows.export`."""
    # Imported here, because Hera takes a second to load and most commands do not need it.
    from workflows.exporter.files import HandWritten, OtherImage, Unreadable, Unwritable, export_to
    from workflows.exporter.programs import ProgramExportConflict
    from workflows.site import SiteError

    try:
        return export_to(site, root, check=check, image=image, only=only, is_cli=True)
    except SiteError as error:
        raise CommandError(Exit.USAGE, str(error)) from error
    except (HandWritten, ProgramExportConflict, OtherImage, Unreadable, Unwritable) as error:
        raise CommandError(Exit.REFUSED, str(error)) from error

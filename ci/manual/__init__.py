"""Build the manual as a site, from the Markdown that the forge shows. See scripts/site."""

"""`doctor`: check an installation against its requirements.

The package first collects facts from the cluster, which is its only network access. The checks then turn those facts
into result rows. The catalogue lists each check with its name, its requirement and a command for manual inspection.
"""

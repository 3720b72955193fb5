"""The generators of the reference pages. `python -m tests.reference` writes all of them."""

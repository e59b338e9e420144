"""Generators of the reference pages for commands, metrics, environment variables and the Python API.

Each module has a function `pages`, which returns the text of its pages by their paths in docs/reference.
"""

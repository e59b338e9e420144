"""`make docs`: builds the manual as a site with a search, by Sphinx.

The pages stay plain Markdown. This package adds the navigation, which it takes from the links in docs/README.md, to a
copy of them.
"""

"""Measures other replicated logs under the same load as this project; see README.md in this folder."""

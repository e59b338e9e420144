"""Fixtures that several suites in this folder use."""

from support.processes.s3_server import s3, s3_program

__all__ = ["s3", "s3_program"]

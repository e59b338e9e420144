"""The catalogue of messages: what services, readers and gateways read and write, and the fields of each message.

This package holds values and pure functions. Replicas, clients and tools send and fetch them. It has no public names;
docs/internals/catalogue.md explains the design.
"""

__all__: list[str] = []

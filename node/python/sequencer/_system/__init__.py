"""Access to the operating system: files, threads, signals, HTTP and TLS.

Code that tests run step by step reaches threads and the network only through `sequencer.environment`.
"""

__all__: list[str] = []

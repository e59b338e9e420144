"""What every host of user code needs, whether it runs a replica or a gateway.

This is loading the code, keeping snapshots on disk and in object stores, and noticing that the code has changed. The
package does not know what a snapshot contains, so it imports neither `sequencer.service` nor `sequencer.gateway`. It
has no public names; the hosts import its modules one by one.
"""

__all__: list[str] = []

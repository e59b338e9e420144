"""Settings for every Python suite: the hypothesis profile, and the handler of Ctrl-C."""

import signal

from hypothesis import settings

# Examples have no deadline, because a shared host may pause a test at any time. A failure prints the blob that replays
# it.
settings.register_profile("sequencer", deadline=None, max_examples=200, print_blob=True)
settings.register_profile("soak", settings.get_profile("sequencer"), max_examples=2000)
settings.load_profile("sequencer")

# A shell starts background commands with SIGINT ignored, and child processes would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

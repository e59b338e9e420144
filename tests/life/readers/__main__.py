"""`make life-readers`: plays histories of readers and sinks. It has the options of `python -m life`."""

import sys

from life.__main__ import main

sys.exit(main("life.readers"))

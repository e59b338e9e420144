"""`make life-repairs`: plays histories of repairs. It has the options of `python -m life`."""

import sys

from life.__main__ import main

sys.exit(main("life.repairs"))

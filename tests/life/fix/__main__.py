"""`make life-fix`: plays histories of FIX sessions. It has the options of `python -m life`."""

import sys

from life.__main__ import main

sys.exit(main("life.fix"))

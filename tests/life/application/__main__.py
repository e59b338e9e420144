"""`make life-application`: plays histories of a whole application. It has the options of `python -m life`."""

import sys

from life.__main__ import main

sys.exit(main("life.application"))

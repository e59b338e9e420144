"""The build of the latest release. The first run on a host makes it."""

import pytest
from released.build import Build, released_build


@pytest.fixture(scope="session")
def released() -> Build:
    """Return that build."""
    return released_build()

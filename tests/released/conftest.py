"""Fixtures of this suite: the released builds. The first run on a host makes them."""

import pytest
from released.build import CURRENT, LATEST, RELEASES, Build, released_build


@pytest.fixture(scope="session")
def builds() -> tuple[Build, ...]:
    """Return all builds, oldest first."""
    return (*map(released_build, RELEASES), CURRENT)


@pytest.fixture(scope="session")
def latest() -> Build:
    """Return the build of the latest release."""
    return released_build(LATEST)


@pytest.fixture
def released(request: pytest.FixtureRequest) -> Build:
    """Return the release that `mixed_cluster.with_each_release` has chosen."""
    return released_build(request.param)

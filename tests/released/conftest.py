"""Fixtures of this suite: the released builds. The first run on a host makes them."""

import pytest
from released.build import CURRENT, FIRST, LATEST, SECOND, Build, released_build


@pytest.fixture(scope="session")
def builds() -> tuple[Build, ...]:
    """Return a build for each of three members: the two releases without typed records, and the current build."""
    return (released_build(FIRST), released_build(SECOND), CURRENT)


@pytest.fixture(scope="session")
def second() -> Build:
    """Return the build of 0.2.0."""
    return released_build(SECOND)


@pytest.fixture(scope="session")
def latest() -> Build:
    """Return the build of the latest release."""
    return released_build(LATEST)


@pytest.fixture
def released(request: pytest.FixtureRequest) -> Build:
    """Return the release that `mixed_cluster.with_each_release` has chosen."""
    return released_build(request.param)

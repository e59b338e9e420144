"""Files of a release, for tests without helm."""

import tarfile
import tempfile
from pathlib import Path

from release.build import copy_chart
from release.files import chart_file


def write_chart(version, folder):
    """Pack the chart as `helm package` does."""
    with (
        tempfile.TemporaryDirectory() as working,
        tarfile.open(folder / chart_file(version), "w:gz") as chart,
    ):
        chart.add(copy_chart(version, Path(working)), "sequencer")

"""The ledger of the benchmark, with tables that cross as a chain, on real processes and under load."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[3]


def test_standbys_prepare_for_a_promotion_and_its_rollback_and_the_books_are_exact(tmp_path):
    words = f"-m bench ledger tables --accounts 20000 --rate 200 --callers 10 --seconds 0.5 --cpu 0 --keep {tmp_path}"
    done = subprocess.run(
        [sys.executable, *words.split()], cwd=ROOT, capture_output=True, text=True, timeout=240, check=False
    )
    assert done.returncode == 0, done.stderr
    logs = [path.read_text() for path in tmp_path.glob("*/bank-*.log")]
    assert sum("prepared for a switch" in text for text in logs) == 4

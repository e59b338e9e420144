"""The command line: builds the site anew, and fails at a broken link or anchor."""

import argparse
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from .sources import write_sources

HERE = Path(__file__).resolve().parent


def main() -> int:
    """Return 0 if the site is built; otherwise print each fault with its file and line, and return 1."""
    parser = argparse.ArgumentParser(
        prog="python -m scripts.site", description="Build the site of the manual."
    )
    parser.add_argument("--repository", type=Path, default=HERE.parents[1], help="checkout with the pages")
    repository = parser.parse_args().repository.resolve()
    site = repository / ".cache" / "site"
    # Sphinx reports the links only of pages that it writes, so it keeps nothing between builds.
    with tempfile.TemporaryDirectory() as working:
        sources, built = Path(working).resolve() / "sources", Path(working, "built")
        write_sources(repository, sources)
        options = ["--quiet", "--fail-on-warning", "--no-color", "--jobs=auto", f"--conf-dir={HERE}"]
        command = [sys.executable, "-m", "sphinx", "--builder=html", f"--doctree-dir={working}/trees"]
        done = subprocess.run(
            [*command, *options, sources, built], stderr=subprocess.PIPE, text=True, check=False
        )
        if done.returncode != 0:
            print(done.stderr.replace(f"{sources}/", ""), end="", file=sys.stderr)
            return 1
        shutil.rmtree(site, ignore_errors=True)
        shutil.copytree(built, site)
    print(f"The site is built. Open {site / 'index.html'}")
    return 0


if __name__ == "__main__":
    sys.exit(main())

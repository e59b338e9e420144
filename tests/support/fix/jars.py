"""Fetches QuickFIX/J and the FIX Orchestra files with Maven, and compiles the programs in `java/`.

Everything goes into `.cache/quickfix` at first use, under a lock. None of it may be committed or shipped.
"""

import functools
import os
import shutil
import zipfile
from pathlib import Path

from support.processes import maven
from support.processes.maven import FRUGAL, JDK
from support.processes.needs import need

from e2e.cluster.cache import REPOSITORY, key_of

SOURCES = Path(__file__).parent / "java"
CACHE = REPOSITORY / ".cache" / "quickfix"
DICTIONARIES = {"FIX.4.2": ("FIX42",), "FIX.4.4": ("FIX44",), "FIXT.1.1": ("FIXT11", "FIX50SP2")}


def dictionary(name: str) -> Path:
    """Return one of QuickFIX/J's dictionaries, such as `FIX44`, `FIXT11` or `FIX50SP2.modified`."""
    return _fetched() / f"{name}.xml"


def dictionaries(version: str) -> list[Path]:
    """Return QuickFIX/J's dictionaries for a BeginString. FIXT 1.1 has two, the first for the session layer."""
    return [dictionary(name) for name in DICTIONARIES[version]]


def orchestra(name: str) -> Path:
    """Return a FIX Orchestra file: `FixRepository42`, `FixRepository44` or `OrchestraFIXLatest`."""
    return _fetched() / f"{name}.xml"


def java(main: str, *arguments: object, is_frugal: bool = True) -> list[str]:
    """Return the command that runs a class of `java/`. A benchmark wants `is_frugal=False`."""
    classes = os.pathsep.join([str(_compiled()), str(_fetched() / "*")])
    options = FRUGAL if is_frugal else ()
    return [need("java", package=JDK), *options, "-cp", classes, main, *map(str, arguments)]


@functools.cache
def _fetched() -> Path:
    def fetch(folder: Path) -> None:
        with maven.fetching(SOURCES / "pom.xml", folder) as repository:
            for name in ("quickfixj-core", "mina-core", "slf4j-api"):
                shutil.copy(next(repository.rglob(f"{name}-*.jar")), folder)
            for name in ("quickfixj-core", "fix-standard"):
                with zipfile.ZipFile(next(repository.rglob(f"{name}-*.jar"))) as jar:
                    jar.extractall(
                        folder, [it for it in jar.namelist() if it.endswith(".xml") and "/" not in it]
                    )

    return maven.once(CACHE, "jars", key_of(SOURCES / "pom.xml"), fetch)


@functools.cache
def _compiled() -> Path:
    sources, jars = sorted(SOURCES.glob("*.java")), _fetched()

    def compile_into(folder: Path) -> None:
        javac = [need("javac", package=JDK), *(f"-J{option}" for option in FRUGAL), "--release", "25"]
        maven.run([*javac, "-cp", str(jars / "*"), "-d", str(folder), *map(str, sources)])

    return maven.once(CACHE, "classes", key_of(jars.name, *sources), compile_into)

"""Clients that openapi-generator writes from `/openapi.json`, with its default settings, against a real gateway."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from support.http.holds import holds_gateway
from support.http.site import Site
from support.processes import maven
from support.processes.dev_cluster import WAIT_S
from support.processes.maven import FRUGAL, JDK
from support.processes.needs import need

from e2e.cluster.cache import REPOSITORY, key_of

JAVA = Path(__file__).with_name("java")


@pytest.fixture(scope="module")
def jars():
    def fetch(folder):
        (folder / "lib").mkdir()
        with maven.fetching(JAVA / "pom.xml", folder) as repository:
            # Of several versions, the newest one stays.
            for jar in sorted(repository.rglob("*.jar"), key=lambda it: it.parent.name.zfill(9)):
                name = jar.parent.parent.name
                shutil.copy(jar, folder / ("" if name == "openapi-generator-cli" else "lib") / f"{name}.jar")

    return maven.once(REPOSITORY / ".cache" / "openapi", "jars", key_of(JAVA / "pom.xml"), fetch)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("shop"), "--nodes=1", "--durability=memory") as found:
        yield found


@pytest.fixture(scope="module")
def gateway(site, tmp_path_factory):
    return holds_gateway(site, tmp_path_factory.mktemp("holds"))


def run(folder, *words):
    done = subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=10 * WAIT_S, check=False)
    assert not done.returncode, (done.stdout + done.stderr)[-3000:]
    return done.stdout


def generate(jars, gateway, folder, *options):
    described = gateway.client.get("/openapi.json").json()
    # The client is older than this field, and must read the answers all the same.
    held = described["components"]["schemas"]["Held"]
    del held["properties"]["name"]
    held["required"].remove("name")
    (folder / "api.json").write_text(json.dumps(described))
    generator = [need("java", package=JDK), *FRUGAL, "-jar", jars / "openapi-generator-cli.jar"]
    run(folder, *generator, "generate", "--input-spec", "api.json", "--output", "generated", *options)


def check(site, gateway, folder, caller, *program):
    printed = run(folder, *program, gateway.url, site.issuer.token(caller, owns=["joint", caller]))
    first, second, *again = (line.split() for line in printed.splitlines())
    assert first[1:] == ["4999999999", "1.000000000000000001"] and again == [first] * 3
    headers = gateway.headers(caller, owns="joint")
    most = gateway.client.get("/accounts/joint/holds/most", headers=headers).json()
    assert second == [most["id"], str(2**63 - 1), "1"]
    # As a number, JavaScript would round it.
    assert first[0] != second[0] and float(first[0]) != int(first[0])


@pytest.mark.parametrize(
    ("main", "options"), [("Default", []), ("Native", ["--library", "native"])], ids=["okhttp", "native"]
)
def test_java_keeps_amounts_and_ids_exact(jars, site, gateway, tmp_path, main, options):
    generate(jars, gateway, tmp_path, "--generator-name", "java", *options)
    classes = ["-cp", os.pathsep.join([".", str(jars / "lib" / "*")])]
    javac = [need("javac", package=JDK), *(f"-J{one}" for one in FRUGAL), *classes, "-d", "."]
    run(
        tmp_path, *javac, "-sourcepath", "generated/src/main/java", JAVA / "Holds.java", JAVA / f"{main}.java"
    )
    check(site, gateway, tmp_path, main, need("java", package=JDK), *FRUGAL, *classes, main)


@pytest.mark.soak
def test_typescript_keeps_amounts_and_ids_exact(jars, site, gateway, tmp_path):
    npm, node = need("npm", package="npm"), need("node", package="nodejs")
    folder = shutil.copytree(Path(__file__).with_name("client"), tmp_path / "client")
    run(folder, npm, "install", "--ignore-scripts", "--no-audit", "--no-fund")
    generate(jars, gateway, folder, "--generator-name", "typescript-fetch")
    options = [
        "--strict",
        "--skipLibCheck",
        "--target",
        "es2023",
        "--module",
        "commonjs",
        "--outDir",
        tmp_path / "built",
    ]
    run(folder, folder / "node_modules/.bin/tsc", *options, "holds.ts")
    check(site, gateway, tmp_path, "typescript", node, "built/holds.js")

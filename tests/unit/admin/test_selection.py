"""Which cluster and which credentials flags, variables and profiles select. The files are real; no node runs."""

import json
import re
from pathlib import Path

import pytest
from sequencer.admin import Connection, Profile, Profiles
from sequencer.admin._selection import select_cluster
from sequencer.client import Client
from sequencer.client.blocking import Client as BlockingClient
from sequencer.errors import ConfigError
from support.expected import expect_error

LOCAL, PROD, OTHER = (f"00000000-0000-4000-8000-00000000000{number}" for number in (1, 2, 3))


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    for name in ("of-profile", "of-variable", "of-flag"):
        Path(name).write_text(name)
    Path(".sequencer").mkdir()
    nodes = [{"id": 1, "address": "local:1", "admin": "local:2"}]
    Path(".sequencer/cluster.json").write_text(json.dumps({"cluster": LOCAL, "nodes": nodes}))
    path = "of-profile"
    Profiles().save("prod", Profile(admin_endpoints=("prod:2",), cluster=PROD, token_file=path))


@pytest.fixture
def select(monkeypatch):
    def select(variables, profile="", fallback="", **flags):
        for name, value in variables.items():
            monkeypatch.setenv(f"SEQUENCER_{name}", value)
        chosen = select_cluster(Profile(**flags), profile=profile, fallback=fallback)
        return Connection.from_profile(chosen.settings)

    return select


TOKEN = {"ADMIN_TOKEN_FILE": "of-variable"}
NODE = {"admin_endpoints": ("flag:2",)}


@pytest.mark.parametrize(
    ("variables", "flags", "endpoint", "cluster", "token"),
    [
        ({}, {}, "local:2", LOCAL, None),
        ({"CLUSTER": OTHER}, {}, "local:2", LOCAL, None),
        ({"ADDRESSES": "variable:1", "CLUSTER": LOCAL}, {}, "local:2", LOCAL, None),
        (TOKEN, {}, "local:2", LOCAL, "of-variable"),
        (TOKEN, NODE, "flag:2", "", "of-variable"),
        (TOKEN | {"DIR": "elsewhere"}, NODE, "flag:2", "", "of-variable"),
        (TOKEN | {"ADMIN": "variable:2", "CLUSTER": OTHER}, {}, "variable:2", OTHER, "of-variable"),
        (TOKEN | {"ADMIN": "variable:2", "CLUSTER": OTHER}, NODE, "flag:2", "", None),
        (TOKEN | {"ADMIN": "variable:2"}, {"directory": ".sequencer"}, "local:2", LOCAL, None),
        (TOKEN | {"ADMIN": "variable:2,flag:2"}, NODE, "flag:2", "", "of-variable"),
        (TOKEN | {"ADMIN": "variable:2"}, {"profile": "prod"}, "prod:2", PROD, "of-profile"),
        (TOKEN | {"ADDRESSES": "flag:1", "CLUSTER": OTHER}, NODE, "flag:2", "", "of-variable"),
        (TOKEN | {"ADDRESSES": "variable:1", "CLUSTER": OTHER}, NODE, "flag:2", "", None),
        (TOKEN | {"ADDRESSES": "flag:1", "ADMIN": "flag:3"}, NODE, "flag:2", "", None),
        (TOKEN | {"PROFILE": "prod"}, {}, "prod:2", PROD, "of-profile"),
        (TOKEN | {"PROFILE": "prod"}, NODE, "flag:2", "", None),
        ({"PROFILE": "prod"}, {"token_file": "of-flag"}, "prod:2", PROD, "of-flag"),
        ({}, {"fallback": "prod"}, "prod:2", PROD, "of-profile"),
        (TOKEN, {"fallback": "prod"}, "local:2", LOCAL, "of-variable"),
        ({}, {"fallback": "prod", "token_file": "of-flag"}, "local:2", LOCAL, "of-flag"),
    ],
)
def test_one_source_names_the_cluster_and_gets_only_its_token(
    select, variables, flags, endpoint, cluster, token
):
    found = select(variables, **flags)
    assert (found.admin_endpoints, found.cluster, found.token) == ((endpoint,), cluster, token)


@pytest.mark.parametrize(
    ("variables", "flags", "named"),
    [
        pytest.param({}, {"profile": "prod", **NODE}, "--profile", id="profile and node"),
        pytest.param({}, {"profile": "prod", "cluster": OTHER}, PROD, id="profile and cluster"),
        pytest.param({}, {"cluster": OTHER}, LOCAL, id="directory and cluster"),
        pytest.param(
            {"PROFILE": "prod", "DIR": "x"},
            {},
            "SEQUENCER_PROFILE.*SEQUENCER_DIR",
            id="profile and directory",
        ),
        pytest.param(
            {"ADMIN": "variable:2", "DIR": "x"},
            {},
            "SEQUENCER_ADMIN.*SEQUENCER_DIR",
            id="admin and directory",
        ),
        pytest.param(
            {"ADDRESSES": "variable:1", "CLUSTER": OTHER},
            {},
            r"\.sequencer",
            id="addresses of another cluster",
        ),
        pytest.param(
            {"CLUSTER": OTHER},
            {"addresses": ("flag:1",)},
            "--connect.*--cluster",
            id="addresses without cluster",
        ),
        pytest.param(
            {"SECRET_FILE": "of-variable"},
            {"identity": "desk"},
            "--identity.*--secret-file",
            id="identity without secret",
        ),
        pytest.param({"PROFILE": "staging"}, {}, "staging.*prod", id="unknown profile"),
        pytest.param({}, {"cluster": "main", **NODE}, "main", id="no uuid"),
    ],
)
def test_parts_of_two_clusters_are_refused(select, variables, flags, named):
    with expect_error(ConfigError) as raised:
        select(variables, **flags)
    assert re.search(named, str(raised.value))


def test_a_directory_adds_its_admin_endpoints_only_to_its_own_cluster(select):
    assert select({}, addresses=("flag:1",), cluster=LOCAL).admin_endpoints == ("local:2",)
    other = select({}, addresses=("flag:1",), cluster=OTHER)
    assert (other.admin_endpoints, other.stores, other.directory) == ((), (), None)


def test_a_profile_takes_no_certificates_and_stores_from_variables(select):
    variables = {"TLS_DIR": "certificates", "STORE": "file:///one file:///two"}
    found = select(variables, **NODE)
    assert (found.tls, found.stores) == ("certificates", ("file:///one", "file:///two"))
    found = select(variables, profile="prod")
    assert (found.tls, found.stores) == ("", ())


def test_programs_ignore_the_default_profile():
    Profiles().use("prod")
    assert Connection.from_environment().cluster == LOCAL


def test_a_connection_does_not_show_its_secrets():
    text = "hidden"
    assert text not in repr(
        Connection(admin_endpoints=["a:1"], token=text, identity="x", secret=text.encode())
    )


@pytest.fixture
def mounted(monkeypatch):
    """The files that the operator writes beside the certificates of a program."""
    Path(".sequencer/cluster.json").unlink()
    Path("mount").mkdir()
    Path("mount/cluster").write_text(PROD)
    Path("mount/addresses").write_text("member:1,service:1")
    monkeypatch.setattr("sequencer.admin._selection.MOUNT", Path("mount"))


@pytest.mark.usefixtures("mounted")
@pytest.mark.parametrize(
    ("variables", "flags", "addresses", "cluster", "tls"),
    [
        ({}, {}, ("member:1", "service:1"), PROD, "mount"),
        ({}, {"fallback": "prod"}, ("member:1", "service:1"), PROD, "mount"),
        ({"TLS_DIR": "./mount"}, {}, ("member:1", "service:1"), PROD, "./mount"),
        ({"TLS_DIR": "other"}, {"tls": "./mount"}, ("member:1", "service:1"), PROD, "./mount"),
        ({"CLUSTER": OTHER}, {}, ("member:1", "service:1"), OTHER, "mount"),
        ({"TLS_DIR": "mount", "ADDRESSES": "via:outside:1"}, {}, ("via:outside:1",), PROD, "mount"),
        ({}, {"tls": "mount", "addresses": ("flag:1",)}, ("flag:1",), PROD, "mount"),
        ({"ADDRESSES": "variable:1", "CLUSTER": OTHER}, {}, ("variable:1",), OTHER, ""),
        ({}, NODE, (), "", ""),
        ({"PROFILE": "prod"}, {}, (), PROD, ""),
    ],
)
def test_a_mounted_secret_names_the_cluster_unless_something_else_does(
    select, variables, flags, addresses, cluster, tls
):
    found = select(variables, **flags)
    assert (found.addresses, found.cluster, found.tls) == (addresses, cluster, tls)


def test_the_certificates_of_one_cluster_are_refused_beside_another(select):
    Path("cluster").write_text(PROD)
    Path("addresses").write_text("member:1")
    with expect_error(ConfigError):
        select({"TLS_DIR": "."})


@pytest.mark.parametrize("kind", [Client, BlockingClient])
@pytest.mark.parametrize(
    ("variables", "missing"),
    [
        ({}, "ADDRESSES"),
        ({"CLUSTER": PROD}, "ADDRESSES"),
        ({"TLS_DIR": "certificates"}, "ADDRESSES"),
        ({"ADDRESSES": "a:1"}, "CLUSTER"),
        ({"ADDRESSES": "a:1", "CLUSTER": PROD, "IDENTITY": "desk"}, "SECRET_FILE"),
        ({"ADDRESSES": "a:1", "CLUSTER": PROD, "SECRET_FILE": "of-variable"}, "IDENTITY"),
    ],
)
def test_a_client_names_the_missing_variable(monkeypatch, kind, variables, missing):
    Path(".sequencer/cluster.json").unlink()
    for name, value in variables.items():
        monkeypatch.setenv(f"SEQUENCER_{name}", value)
    with pytest.raises(ConfigError) as raised:
        kind.from_environment()
    assert raised.value.path == f"SEQUENCER_{missing}"
    assert raised.value.path in str(raised.value)

"""`sequencer manifests` on projects of `sequencer new`. PyYAML and the models of the operator read its output."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.local._yaml_text import yaml_text
from sequencer.service.machine_loader import default_name, load_machines
from sequencer_operator.api.cluster import SequencerClusterSpec
from sequencer_operator.api.service import StateMachineServiceSpec
from sequencer_operator.plan.service.command import METRICS_PORT
from support.expected import expect

MORE = """
import msgspec
from cash_book import Booked, CashBook, Transfer
from sequencer.connectors.kafka import KafkaSource
from sequencer.connectors.sql import Projection, Table
from sequencer.fix import FixGateway, Mapping
from sequencer.gateway import Gateway
from sequencer.reader import Reader
from sequencer.state_machine import StateMachine, handles, message, migrates

print("imported")

@message(schema=201)
class Close(msgspec.Struct, frozen=True): ...

@message(schema=202)
class Fee(msgspec.Struct, frozen=True): ...

class Audit(StateMachine):
    @handles(Booked)
    def booked(self, booked, ctx): ...
    @handles(Close)
    def close(self, close, ctx): ...

class Collector(Audit):
    @handles(Fee)
    def fee(self, fee, ctx): ...

class Charger(StateMachine):
    @handles(Transfer)
    def transfer(self, transfer, ctx):
        fee = Fee()
        ctx.emit(fee)

class Second(Audit):
    @migrates(from_version=1)
    def convert(self, before: Audit): ...

class Config(msgspec.Struct):
    port: int = 8080
    host: str = "0.0.0.0"

class Door(Gateway):
    config_type = Config
    def send(self):
        self.link.publish(Transfer(Request("a"), "b", "c", 1))

class Feed(Gateway): ...

class Target(msgspec.Struct):
    database: str

class Rows(Projection):
    tables = (Table("rows", {"key": str}, key="key"),)
    @handles(Booked)
    def booked(self, booked, delivery): ...

class Source(KafkaSource):
    def command(self, record: "Unknown") -> "Fee | Close | None": ...

class Vague(KafkaSource):
    def command(self, record): ...

class Report(Reader):
    config_type = Target
    @handles(Booked)
    async def booked(self, booked, delivery): ...

class Orders(Mapping):
    commands = (Transfer,)

class MoreOrders(Mapping):
    version, commands = 2, (Close,)

class Fix(FixGateway):
    mappings = (Orders, MoreOrders)
"""
DOOR = 'entrypoints = ["more:Door"]\nconfigFile = "door.toml"\n'


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch, capsys):
    assert run(["new", str(tmp_path / "cash_book")]) == ExitCode.OK
    monkeypatch.chdir(tmp_path / "cash_book")
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("more.py").write_text(MORE)
    Path("door.toml").write_text("# Clients\nport = 9000\n")
    capsys.readouterr()
    yield
    for module in ("cash_book", "more"):
        sys.modules.pop(module, None)


def add(table, lines):
    with Path("pyproject.toml").open("a") as file:
        file.write(f"[tool.sequencer.{table}]\n{lines}\n")


@pytest.fixture
def printed(capsys):
    def call(*words, image="books:1", code=ExitCode.OK):
        assert run(["manifests", "--image", image, *words]) == code
        return capsys.readouterr()

    return call


def lines_with(word, text):
    return "\n".join(line for line in text.splitlines() if word in line)


def specs(text):
    found = {}
    for one in yaml.safe_load_all(text):
        if one["kind"] == "ConfigMap":
            found[one["metadata"]["name"]] = one["data"]
            continue
        model = SequencerClusterSpec if one["kind"] == "SequencerCluster" else StateMachineServiceSpec
        model.model_validate(one["spec"], extra="forbid")
        found[one["metadata"]["name"]] = one["spec"]
    return found


def test_a_new_project_has_the_same_name_as_in_development(printed):
    spec = {"clusterRef": "main", "image": "books:1", "entrypoints": ["cash_book:CashBook"], "version": 1}
    assert specs(printed().out) == {"cash-book": spec | {"clientSchemas": [101, 104]}}
    assert default_name(load_machines(spec["entrypoints"])) == "cash-book"
    assert Path("pay.py").read_text().count('("cash-book", ') == 2


def test_the_second_deployment_differs_only_in_what_has_changed(printed):
    add("services.door", DOOR + "replicas = 3\nnetwork = {type = 'NodePort'}")
    first = printed().out
    assert printed().out == first
    file = Path("pyproject.toml")
    text = file.read_text().replace("version = 1", "version = 2").replace("replicas = 3\n", "")
    file.write_text(text.replace("services.door]\n", "services.door]\nreplicas = 3\n"))
    second = printed(image="books:2").out
    assert second == first.replace("books:1", "books:2").replace("version: 1", "version: 2") != first


def test_the_cluster_and_secrets_are_there_on_request(printed):
    add("services.door", DOOR + "envFrom = [{configMapRef = {name = 'a'}}, {secretRef = {name = 'b'}}]")
    expect(printed("--with-cluster", code=ExitCode.CONFIGURATION).err)
    add("cluster", "backup = {}")
    printed(code=ExitCode.CONFIGURATION)
    edit("backup = {}", "backup = false")
    found = specs(printed("--with-cluster", "--cluster", "books", "--secret", "b", "--secret", "c").out)
    secrets = [{"secretRef": {"name": name}} for name in "bc"]
    assert (found["books"], found["door"]["clusterRef"]) == ({}, "books")
    assert found["cash-book"]["envFrom"] == secrets
    assert found["door"]["envFrom"] == [{"configMapRef": {"name": "a"}}, *secrets]
    edit("backup = false", "backup = false\nreplicas = 1")
    assert specs(printed().out)["main"] == {"replicas": 1}


def edit(old, new):
    Path("pyproject.toml").write_text(Path("pyproject.toml").read_text().replace(old, new))


def test_the_code_of_a_project_gets_store_credentials_of_its_own(printed):
    add("cluster", 'backup = {stores = ["s3://one"], credentialsSecret = "all"}')
    expect(printed(code=ExitCode.CONFIGURATION).err)
    edit('"all"', '"all", replicaCredentialsSecret = "some"')
    backup = SequencerClusterSpec.model_validate(specs(printed().out)["main"]).backup
    assert (backup.credentials_secret, backup.of_services.credentials_secret) == ("all", "some")


def test_a_rate_sizes_memory_and_volumes_unless_a_table_does(printed):
    add("cluster", "backup = false")
    assert "resources" not in specs(printed().out)["cash-book"]
    edit("rate = 1", "rate = 100\nresources.cpu = 1")
    assert 'state = {type = "Claim", size = "65Gi"}' in printed(code=ExitCode.CONFIGURATION).err
    edit("rate = 100", "rate = 100\nstate = {type = 'Claim', size = '65Gi'}")
    found = specs(printed().out)
    assert (found["cash-book"]["resources"], found["main"]) == (
        {"cpu": 1, "memory": "11Gi"},
        {"storage": {"size": "57Gi"}},
    )
    edit("resources.cpu = 1", "resources.memory = '30Gi'")
    edit("backup = false", "backup = false\nstorage.type = 'Host'")
    found = specs(printed().out)
    assert (found["cash-book"]["resources"], found["main"]) == (
        {"memory": "30Gi"},
        {"storage": {"type": "Host"}},
    )


def test_a_rate_without_a_cluster_table_names_the_volume_and_the_backup(printed):
    assert "spec.backup" not in printed().err
    edit("rate = 1", "rate = 100\nstate.type = 'Ephemeral'")
    said = printed()
    assert "main" not in specs(said.out) and "spec.backup" in said.err and "57Gi" in said.err


def add_fix(lines='dictionary = "orders.xml"', table=""):
    add("services.fix", f'entrypoints = ["more:Fix"]\nconfigFile = "fix.toml"\n{table}')
    allow = "" if "allow" in lines else "allow = ['192.0.2.1']\n"
    Path("orders.xml").write_text('<fix major="4">\n\t</fix>')
    Path("fix.toml").write_text(
        f'host = "0.0.0.0"\nport = 9878\ncomp_id = "US"\n[counterparties.acme]\ncomp_id = "ACME"\n{allow}{lines}\n'
    )


def test_a_fix_gateway_gets_its_commands_and_its_files_and_keeps_its_spec_when_they_change(printed):
    secret = {"secret": "keys", "path": "/etc/fix"}
    add_fix(
        'dictionary = ["./orders.xml", "/app/large.xml"]\npassword_file = "/etc/fix/acme"\nallow = ["192.0.2.1"]',
        "args = ['--log-level=debug']\nmounts = [{secret = 'keys', path = '/etc/fix'}]\nnetwork = {type = 'NodePort'}",
    )
    out, err = printed()
    found = specs(out)
    assert found["fix-files"] == {
        "gateway.toml": Path("fix.toml").read_text(),
        "orders.xml": Path("orders.xml").read_text(),
    }
    assert found["fix"]["mounts"] == [
        {"configMap": "fix-files", "path": "/etc/gateway", "live": True},
        secret,
    ]
    assert found["fix"]["args"] == ["--config", "/etc/gateway/gateway.toml", "--log-level=debug"]
    assert (found["fix"]["publish"], found["fix"]["network"]["port"]) == ([101, 201], 9878)
    assert 'externalTrafficPolicy = "Local"' in err
    Path("fix.toml").write_text(Path("fix.toml").read_text().replace("ACME", "BOLT"))
    assert specs(printed().out)["fix"] == found["fix"]


@pytest.mark.parametrize(
    "lines",
    [
        pytest.param('dictionary = "orders.xml"\npassword = "swordfish"', id="password"),
        pytest.param(
            'dictionary = "orders.xml"\npassword = "${UNSET:-swordfish}"', id="default of a password"
        ),
        pytest.param('dictionary = "orders.xml"\npassword_file = "acme"', id="password_file"),
        pytest.param(
            'dictionary = "orders.xml"\n[tls]\ncertificate = "both.pem"\nkey = "/etc/fix/key"',
            id="private key",
        ),
        pytest.param('dictionary = "../orders.xml"', id="outside"),
        pytest.param('dictionary = "missing.xml"', id="missing"),
        pytest.param('dictionary = "large.xml"', id="large"),
    ],
)
def test_files_of_a_fix_gateway_that_cannot_be_in_a_config_map_are_refused(printed, lines):
    add_fix(lines)
    Path("both.pem").write_text("-----BEGIN PRIVATE KEY-----\nswordfish")
    Path("large.xml").write_text("<a/>" * 20_000)
    out, err = printed(code=ExitCode.CONFIGURATION)
    assert "swordfish" not in out + err
    expect(err.splitlines()[-1])


def test_clients_get_no_schema_that_a_service_emits(printed):
    add("services.audit", 'entrypoints = ["more:Collector"]')
    add("services.door", DOOR)
    out, err = printed()
    assert (specs(out)["audit"]["clientSchemas"], specs(out)["cash-book"]["clientSchemas"]) == (
        [201],
        [101, 104],
    )
    expect(lines_with("Fee", err))
    advice = re.findall(r"clientSchemas = \[.*?\]", err)[-1]
    add("services.other", f'entrypoints = ["more:Collector"]\n{advice}')
    assert specs(printed().out)["other"]["clientSchemas"] == [201, 202]


REPORT = 'entrypoint = "more:Report"\n'


def test_services_and_readers_start_together(printed):
    add("services.audit", 'entrypoints = ["more:Audit"]\nstart = "history"')
    add("readers.report", REPORT + 'config = {database = "${DATABASE}"}\nneeds = ["DATABASE"]')
    add("gateways.door", 'entrypoint = "more:Door"\nconfig = {port = 9001}')
    add("programs.web", 'command = ["web"]')
    out, err = printed()
    found, together = specs(out), {"services": ["audit", "cash-book"], "readers": ["report"]}
    assert {name: spec.get("startsWith") for name, spec in found.items()} == {
        **dict.fromkeys(("audit", "cash-book", "report"), together),
        "door": None,
    }
    assert found["audit"]["start"] == "history"
    assert (found["report"]["kind"], found["report"]["config"]) == ("Reader", 'database = "${DATABASE}"\n')
    assert (found["door"]["config"], found["door"]["network"]) == ("port = 9001\n", {"port": 9001})
    expect(lines_with("DATABASE", err))
    expect(lines_with("web", err))
    assert "DATABASE" not in printed("--secret", "database").err


def test_a_source_may_publish_what_its_method_returns(printed):
    config = 'config = {brokers = "${BROKERS}", topics = ["in"]}'
    add("readers.report", f'entrypoint = "more:Source"\n{config}')
    assert specs(printed().out)["report"]["publish"] == [201, 202]
    add("readers.other", f'entrypoint = "more:Vague"\n{config}')
    expect(printed(code=ExitCode.CONFIGURATION).err)


@pytest.mark.parametrize(
    "lines",
    [
        'config.database = "postgresql://report:MARKED@db/bank"',
        'config.database = "${URL:-postgresql://report:MARKED@db/bank}"',
        'config.database = "postgresql://${USER}@db/bank?password=MARKED"',
        'config.database = "${URL}"\nenv = [{name = "URL", value = "postgresql://report:MARKED@db/bank"}]',
        'config.database = "${URL}"\nenv = [{name = "PGPASSWORD", value = "MARKED"}]',
        'config = {database = "${URL}", client = {"sasl.password" = "MARKED"}}',
        'config = {database = "${URL}", passwords.ann = "MARKED"}',
        'config = {database = "${URL}", old_secrets = ["MARKED"]}',
        'config = {database = "${URL}", secret_key = "MARKED"}',
        'config = {database = "${URL}", other = "host=db password=MARKED"}',
        'config = {database = "${URL}", hook = "https://example.com/in?token=MARKED"}',
        *(
            f'config = {{database = "${{URL}}", other = "{text}"}}'
            for text in (
                *("Server=db;Uid=u;Password=MARKED;", "Uid=u;Pwd=MARKED", "host=db password = MARKED"),
                *(
                    "postgresql://me@corp:MARKED@db/x",
                    "postgresql://me:a/MARKED@db/x",
                    "postgresql://me:12/MARKED@db/x",
                    "https://MARKED@git/x",
                ),
                *(
                    f"https://h/x?a=1&{name}=MARKED"
                    for name in ("access_token", "api_key", "client_secret", "sig")
                ),
                *(
                    "Authorization: Bearer MARKED",
                    "Bearer MARKED0123456789",
                    "postgresql://me:MARKED${END}@db/x",
                ),
                *(
                    "sk_live_MARKED0123",
                    "eyJhbGciOiJub25lIn0.eyJMARKED.x",
                    "-----BEGIN PRIVATE KEY----- MARKED",
                ),
            )
        ),
        *(
            f'config = {{database = "${{URL}}", {line}}}'
            for line in (
                *(
                    "password = 7731",
                    'api_keys = ["MARKED"]',
                    'tokens.ann = "MARKED"',
                    'tokens.MARKED = "ann"',
                ),
                *('password = "MARKED${END}"', 'signing_key = "MARKED"', 'passwords.ann = "7731"'),
                """client = {"sasl.jaas.config" = 'Plain required password="MARKED";'}""",
            )
        ),
        *(
            f'config.database = "${{URL}}"\nenv = [{{name = "{name}", value = "MARKED"}}]'
            for name in ("SEQUENCER_STORE_KEY", "AZURE_STORAGE_ACCOUNT_KEY", "DB_PASS", "SHOP_KEY")
        ),
        'config.database = "${URL}"\nargs = ["--store=s3://key:MARKED@bucket"]',
        'config.database = "${URL}"\nargs = ["--password", "MARKED"]',
        'config.database = "${URL}"\nenv = [{name = "DB_PASSWORD", value = "${WORD:-MARKED}"}]',
        'config.database = "${USED:+postgresql://report:MARKED@db/bank}"',
        'config = {database = "${URL}", headers = [{name = "X-Api-Key", value = "MARKED"}]}',
        'config = {database = "${URL}", headers.Cookie = "MARKED"}',
        """config = {database = "${URL}", other = '{"password":"MARKED"}'}""",
        *(
            f'config = {{database = "${{URL}}", other = "{text}"}}'
            for text in ("X-Auth-Token: MARKED", "https://h/x?key=MARKED", "u:MARKED@tcp(db:3306)/x")
        ),
    ],
)
def test_a_secret_is_refused(printed, lines):
    add("readers.other", f'entrypoint = "more:Rows"\n{lines}')
    out, err = printed(code=ExitCode.CONFIGURATION)
    assert "--secret" in err and "MARKED" not in out + err


@pytest.mark.parametrize(
    "text",
    [
        *(
            "https://host:8443/users/@ann",
            "postgresql://ann@db/bank",
            "bypass=1",
            "select 1 where token = $1",
        ),
        *("Bearer $(TOKEN)", "postgresql://ann:$(WORD)@db/bank", "basic plan", "password='$(WORD)'"),
    ],
)
def test_a_text_that_only_resembles_a_secret_passes(printed, text):
    add(
        "readers.other",
        f'entrypoint = "more:Rows"\nconfig.database = "${{URL}}"\nenv = [{{name = "X", value = "{text}"}}]',
    )
    assert specs(printed().out)["other"]["env"][0]["value"] == text


@pytest.mark.parametrize(
    "line",
    ['# password = "MARKED"', "# token: MARKED", 'database = "${URL}#a"  # postgresql://u:MARKED@db/x'],
)
def test_a_secret_in_a_comment_or_in_the_table_of_the_cluster_is_refused(printed, line):
    Path("other.toml").write_text(f"# The report\n{line}\n")
    add("readers.other", 'entrypoint = "more:Rows"\nconfig = "other.toml"')
    out, err = printed(code=ExitCode.CONFIGURATION)
    assert "line 2" in err and "MARKED" not in out + err
    Path("other.toml").write_text('database = "${URL}"\n')
    add("cluster", 'backup.stores = ["s3://books?secret_access_key=MARKED"]')
    out, err = printed(code=ExitCode.CONFIGURATION)
    assert "backup.stores" in err and "MARKED" not in out + err


def test_a_variable_may_stand_for_a_secret_but_loses_its_default(printed):
    config = '{brokers = "${BROKERS}", topics = ["in"], client = {"sasl.password" = "${WORD:-MARKED}"}}'
    add("readers.feed", f'entrypoint = "more:Source"\nconfig = {config}')
    add(
        "readers.rows",
        'entrypoint = "more:Rows"\nconfig.database = "postgresql://${WHO:?a user}:${DB_PASSWORD:-MARKED}@db/bank"',
    )
    out, err = printed()
    assert '"${WORD}"' in specs(out)["feed"]["config"] and "MARKED" not in out
    assert "WORD" in err


def test_the_advice_on_sqlite_gives_a_valid_resource(printed):
    add("readers.other", 'entrypoint = "more:Rows"\nconfig = {database = "${DATABASE:-sqlite:///rows.db}"}')
    expect(lines_with("rows.db", printed().err))
    assert "rows.db" not in printed("--secret", "database").err
    add("readers.report", 'entrypoint = "more:Rows"')
    advice = re.findall(r"\w+ = (?:\d+|\{.*?\})", " ".join(printed().err.split()))
    with Path("pyproject.toml").open("a") as file:
        file.write("\n".join(advice))
    out, err = printed()
    assert (specs(out)["report"]["replicas"], "SQLite" in err) == (1, False)


def test_a_state_machine_in_rust_names_its_schemas(printed):
    add("services.echo", 'entrypoints = ["sequencer.service.native:Echo"]')
    assert 4094 in specs(printed().out)["echo"]["clientSchemas"]


@pytest.mark.parametrize(
    ("lines", "network"),
    [
        (DOOR, {"port": 9000}),
        (DOOR + "network = {type = 'LoadBalancer'}", {"port": 9000, "type": "LoadBalancer"}),
        (DOOR + "network = {port = 9001}", {"port": 9001}),
        (DOOR + "network = false", None),
        pytest.param('entrypoints = ["more:Feed"]', None, id="no port"),
    ],
)
def test_a_gateway_gets_its_configuration_and_port(printed, lines, network):
    add("services.door", lines)
    out, err = printed()
    door = specs(out)["door"]
    assert (door["kind"], door.get("network")) == ("Gateway", network)
    assert door.get("config") == (None if "Feed" in lines else Path("door.toml").read_text())
    assert ("network" in err) == ("Feed" in lines)
    if "Feed" in lines:
        expect(lines_with("network", err))


@pytest.mark.parametrize(
    ("table", "lines", "config"),
    [
        pytest.param("service.audit", "", "", id="unknown table"),
        pytest.param("services.audit", "", "", id="no entrypoints"),
        pytest.param("services.audit", "=", "", id="no TOML"),
        pytest.param("services.my_audit", 'entrypoints = ["more:Audit"]', "", id="name"),
        pytest.param("services.audit", 'entrypoints = ["./more.py:Audit"]', "", id="path as entrypoint"),
        pytest.param("services.audit", 'entrypoints = ["less:Audit"]', "", id="no module"),
        pytest.param("services.audit", 'entrypoints = ["more:Close"]', "", id="no state machine"),
        pytest.param(
            "services.audit", 'entrypoints = ["more:Audit", "more:Feed"]', "", id="gateway among others"
        ),
        pytest.param(
            "services.audit",
            'entrypoints = ["more:Audit"]\nnetwork = {port = 9000}',
            "",
            id="network of a service",
        ),
        pytest.param(
            "services.audit", 'entrypoints = ["more:Audit"]\nclientSchemas = [103]', "", id="emitted schema"
        ),
        pytest.param(
            "services.audit", 'entrypoints = ["more:Audit"]\nclientSchemas = [7]', "", id="unhandled schema"
        ),
        pytest.param(
            "services.audit", 'entrypoints = ["more:Audit"]\nresources = {cpu = true}', "", id="cpu"
        ),
        pytest.param("services.audit", 'entrypoints = ["more:Second"]', "", id="version"),
        pytest.param("readers.report", 'entrypoint = "more:Audit"', "", id="no reader"),
        pytest.param("readers.report", REPORT + "config = {databse = ''}", "", id="config of a reader"),
        pytest.param("readers.report", REPORT + "config = 'lost.toml'", "", id="no file of a reader"),
        pytest.param("gateways.door", 'entrypoint = "more:Door"', "", id="gateway without config"),
        pytest.param(
            "gateways.door", 'entrypoint = "more:Door"\nconfig = {port = "a"}', "", id="config of a gateway"
        ),
        pytest.param("services.copy", 'entrypoints = ["cash_book:CashBook"]', "", id="same output"),
        pytest.param("services.door", 'entrypoints = ["more:Door"]', "", id="no configFile"),
        pytest.param("services.door", DOOR.replace("Door", "Feed"), "", id="needless configFile"),
        pytest.param("services.door", DOOR.replace("door.toml", "lost.toml"), "", id="no file of a gateway"),
        pytest.param("services.door", DOOR, "port = 'http'", id="wrong file"),
        pytest.param("services.door", DOOR, "port = 80", id="low port"),
        pytest.param("services.door", DOOR, f"port = {METRICS_PORT}", id="port of the metrics"),
        pytest.param("services.door", DOOR, "host = '127.0.0.1'", id="loopback"),
    ],
)
def test_a_project_that_would_fail_on_kubernetes_is_refused(printed, table, lines, config):
    add(table, lines)
    Path("door.toml").write_text(config)
    out, err = printed(code=ExitCode.CONFIGURATION)
    assert out == ""
    # A line number would depend on the length of a new project's file.
    expect(re.sub(r"line \d+", "line #", err.splitlines()[-1]), numbers=True)


@pytest.mark.parametrize(
    ("table", "line"),
    [
        pytest.param("services.audit", 'env = {A = "1"}', id="env as table"),
        pytest.param("services.audit", 'env = [{name = "A", value = 1}]', id="number in env"),
        pytest.param("services.audit", 'env = [{name = "A"}, {name = "A"}]', id="variable twice"),
        pytest.param("services.audit", 'env = [{name = "SEQUENCER_CLUSTER"}]', id="reserved variable"),
        pytest.param("services.audit", 'replicas = "3"', id="text as replicas"),
        pytest.param("services.audit", "replicas = true", id="boolean as replicas"),
        pytest.param("services.audit", "replicas = -1", id="negative replicas"),
        pytest.param("services.audit", "replicas = 1\nagree = 2", id="agree"),
        pytest.param("services.audit", 'resources = {cpus = "1"}', id="unknown resource"),
        pytest.param("services.audit", 'state = {type = "Claim"}', id="claim without size"),
        pytest.param("services.main", "", id="name of the cluster"),
        pytest.param("cluster", "replica = 3\nbackup = false", id="unknown field of the cluster"),
    ],
)
def test_a_resource_that_the_api_server_would_refuse_names_table_and_field(printed, table, line):
    add(table, line if table == "cluster" else f'entrypoints = ["more:Audit"]\n{line}')
    out, err = printed(code=ExitCode.CONFIGURATION)
    assert (out, f"[tool.sequencer.{table}]" in err) == ("", True)
    expect(err.splitlines()[-1], numbers=True)


def test_a_project_without_tables_is_told_what_to_add(printed):
    Path("pyproject.toml").write_text("[project]\n")
    assert "[tool.sequencer.services.NAME]" in printed(code=ExitCode.CONFIGURATION).err
    Path("pyproject.toml").unlink()
    expect(printed(code=ExitCode.CONFIGURATION).err)


def test_the_image_must_name_one_build(printed):
    for image in ("books", "localhost:5000/books", "books:latest", "", "books:1 ", "books:"):
        expect(printed(image=image, code=ExitCode.CONFIGURATION).err)
    for image in ("localhost:5000/a/books:1.0-rc_1", "books@sha256:" + "0a" * 32, "books:latest@sha256:0a"):
        assert specs(printed(image=image).out)["cash-book"]["image"] == image


TEXTS = (
    st.text()
    | st.text("a \n#:-")
    | st.sampled_from(["no", "Null", "1e3", "0x1", "a:", "1:30", "---\n", "a\n"])
)
KEYS = TEXTS.map(lambda text: text[:20])
VALUES = st.recursive(
    TEXTS | st.integers() | st.booleans(),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(KEYS, inner, max_size=2),
    max_leaves=8,
)


@settings(max_examples=60)
@given(st.dictionaries(KEYS, VALUES, max_size=3))
def test_yaml_keeps_every_value(document):
    assert yaml.safe_load(yaml_text(document)) == document


def test_output_of_children_and_of_c_at_the_import_stays_out_of_the_yaml(printed):
    add("services.feed", 'entrypoints = ["more:Feed"]')
    quiet = printed().out
    Path("more.py").write_text(
        MORE + "import ctypes, os\nos.system('echo child')\nctypes.CDLL(None).puts(b'native')\n"
    )
    program = "import sys; from sequencer.cli.app import run; sys.exit(run(sys.argv[1:]))"
    words = [sys.executable, "-c", program, "manifests", "--image", "books:1"]
    done = subprocess.run(words, capture_output=True, text=True, check=True)
    assert done.stdout == quiet
    assert {"child", "native"} <= set(done.stderr.split())


@pytest.mark.parametrize(
    "line",
    ["import os; os.environ['NO_SUCH_PASSWORD']", "import json; json.loads('')"],
    ids=["variable", "other error"],
)
def test_an_error_in_a_library_names_the_line_of_the_project(printed, line):
    add("services.feed", 'entrypoints = ["more:Feed"]')
    Path("more.py").write_text(f"\n{line}\n")
    expect(printed(code=ExitCode.CONFIGURATION).err, numbers=True)


def test_a_fraction_of_a_cpu_becomes_a_quantity(printed):
    add("services.audit", 'entrypoints = ["more:Audit"]\nresources = {cpu = 0.5}')
    assert specs(printed().out)["audit"]["resources"] == {"cpu": "0.5"}


@pytest.mark.parametrize(
    ("port", "table"),
    [
        ("${PORT:-9000}", ""),
        ("${PORT}", "env = [{name = 'PORT', value = '9000'}]"),
        ("${PORT}", "network.port = 9000"),
    ],
    ids=["default", "env", "network"],
)
def test_variables_of_this_host_do_not_reach_the_manifest_of_a_gateway(printed, monkeypatch, port, table):
    monkeypatch.setenv("PORT", "7777")
    monkeypatch.setenv("PASSWORD", "swordfish")
    add("gateways.door", f'entrypoint = "more:Door"\nconfig.port = "{port}"\n{table}')
    add_fix('dictionary = "orders.xml"\npassword = "${PASSWORD:?}"')
    out, err = printed()
    assert specs(out)["door"]["network"] == {"port": 9000}
    assert port in specs(out)["door"]["config"]
    assert "swordfish" not in out + err
    expect(lines_with("PASSWORD", err))

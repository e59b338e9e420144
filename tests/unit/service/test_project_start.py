"""A project starts as a whole: its first replica announces all names, before anything of the project enters the log."""

import pytest
from sequencer._problems import problem_of
from sequencer._project import names_that_start_with
from sequencer.admin import Admin
from sequencer.errors import ConfigError, RejectedError
from support.machines.bank import Bank, Till
from support.stepped.cluster import SteppedCluster

PROJECT = {"with_services": ("till", "books"), "with_readers": ("hooks",)}
LIST = """
[tool.sequencer.services.till]
entrypoints = ["shop:Till"]
[tool.sequencer.services.books]
entrypoints = ["shop:Books"]
startsWith = {services = ["audit"]}
[tool.sequencer.services.audit]
entrypoints = ["shop:Audit"]
startsWith = {service = ["books"]}
[tool.sequencer.readers.hooks]
entrypoint = "shop:Hooks"
"""


def new_bank(directory, **options):
    bank = Bank(directory, SteppedCluster(**options), is_registered=False)
    bank.frames_per_event = None
    return bank


def run(bank, **settings):
    """Run a replica until it has answered a deposit, and return the announced services and the readers."""
    with bank.replica(Till, 1, **settings) as host:
        bank.run(host, seconds=2)
        bank.deposit(5)
        bank.run(host)
    assert bank.balances()[-1] == 5 * len(bank.balances())
    status = bank.cluster.status()
    return {one.name for one in status.expected}, {one.name for one in status.readers}


def test_a_replica_that_is_killed_at_any_turn_leaves_no_name_behind_its_service(tmp_path):
    many = tuple(f"{number:02}".ljust(64, "x") for number in range(20))
    for turns in range(1, 100):
        bank = new_bank(tmp_path / str(turns))
        project = PROJECT | {"with_services": ("till", *many)}
        with bank.replica(Till, 1, **project) as host:
            bank.turn(host, turns)
        was_registered = bool(bank.cluster.status().services)
        assert run(bank, **project) == (set(many), {"hooks"})
        first_output = bank.log.frames()[-1].at
        assert all(one.position < first_output for one in bank.cluster.status().expected)
        if was_registered:
            return
    pytest.fail("the replica has never registered its service")


def test_whoever_has_announced_the_service_has_chosen_the_names(tmp_path):
    bank = new_bank(tmp_path)
    Admin(bank.cluster.connection, bank.cluster.environment).expect(["till", "audit"])
    assert run(bank, **PROJECT) == ({"audit"}, set())


def test_a_service_that_has_run_announces_nothing(tmp_path):
    bank = new_bank(tmp_path)
    run(bank)
    assert run(bank, **PROJECT) == (set(), set())


def test_a_cluster_without_announcements_runs_a_project_only_after_the_advised_finalization(tmp_path):
    bank = new_bank(tmp_path, cluster_version=3)
    with pytest.raises(RejectedError) as raised:
        run(bank, **PROJECT)
    problem = problem_of(raised.value)
    assert (problem.code, problem.steps[0].command) == ("not_announced", "finalize")
    assert not bank.cluster.status().services
    Admin(bank.cluster.connection, bank.cluster.environment).finalize()
    assert run(bank, **PROJECT) == ({"books"}, {"hooks"})


def test_a_cluster_without_announcements_still_runs_a_service_that_starts_alone(tmp_path):
    assert run(new_bank(tmp_path, cluster_version=3)) == (set(), set())


def test_a_replica_that_may_not_announce_ends_before_the_registration(tmp_path):
    bank = new_bank(tmp_path)
    with pytest.raises(RejectedError) as raised:
        run(bank, role="client", **PROJECT)
    assert problem_of(raised.value).code == "not_announced" and not bank.cluster.status().services


def test_the_names_are_those_of_the_list_unless_a_table_has_its_own(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert names_that_start_with("till") == ((), ())
    (tmp_path / "pyproject.toml").write_text(LIST)
    assert names_that_start_with("till") == (("till", "books", "audit"), ("hooks",))
    assert names_that_start_with("books") == (("audit",), ())
    assert names_that_start_with("stranger") == ((), ())
    monkeypatch.chdir(tmp_path.parent)
    assert names_that_start_with("books", [tmp_path / "src" / "books.py"]) == (("audit",), ())
    monkeypatch.chdir(tmp_path)
    (tmp_path / "pyproject.toml").write_text(LIST.replace('{services = ["audit"]}', "{}"))
    assert names_that_start_with("books") == ((), ())
    (tmp_path / "pyproject.toml").write_text(LIST.replace('entrypoints = ["shop:Books"]', 'entrypoint = "x"'))
    assert names_that_start_with("till") == (("till", "books", "audit"), ("hooks",))
    with pytest.raises(ConfigError) as raised:
        names_that_start_with("audit")
    assert raised.value.path == "tool.sequencer.services.audit"

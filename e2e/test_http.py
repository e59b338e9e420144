"""The HTTP gateway of `sequencer new` moves out of its Deployment, gets releases, and follows a switchover.

Real: the manifests, images and operator of release 0.4.0 and of this build, and callers behind the Kubernetes service.
No request may fail, and each transfer must be booked once.
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import httpx2
import pytest
from released.build import released_build
from support.http.site import AUDIENCE, ISSUER, Issuer

from e2e.cluster import until
from e2e.faulty_nodes import load_released, released_operator, released_root
from e2e.images.variants import load_variant
from e2e.namespaces import new_namespace
from e2e.operated_cluster import KIND, SMALL, Resource
from e2e.plugin import run_plugin

pytestmark = [pytest.mark.soak, pytest.mark.alone]

STEP_S = 300
PRUNE = ("--prune", "--applyset=ledger")
CALLER = """
import http.client, itertools, json, os, sys, threading, time

def say(*words):
    os.write(1, (" ".join(map(str, words)) + chr(10)).encode())

def send(connection, method, path, body=None, **headers):
    connection.request(method, path, body, {"Authorization": "Bearer " + sys.argv[1], **headers})
    answer = connection.getresponse()
    return answer.status, answer.read()

def pay(is_kept):
    connection = http.client.HTTPConnection("api", 8000, timeout=60)
    for number in itertools.takewhile(lambda _: not os.path.exists("/dev/shm/stop"), itertools.count()):
        try:
            key = {"Idempotency-Key": f"{is_kept}-{number}"}
            say(send(connection, "POST", "/transfers", '{"target": "bob", "cents": 1}', **key)[0])
        except (OSError, http.client.HTTPException) as error:
            say(time.strftime("%T"), is_kept, repr(error))
            connection.close()
        if not is_kept:
            connection.close()
        time.sleep(0.05)

threads = [threading.Thread(target=pay, args=(one,)) for one in (True, False)]
[one.start() for one in threads]
[one.join() for one in threads]
connection = http.client.HTTPConnection("api", 8000, timeout=60)
say("end", json.loads(send(connection, "GET", "/balance")[1])["cents"], send(connection, "GET", "/docs")[0])
"""


class Project:
    """The project of `sequencer new`, with the issuer of its tokens. `python` has the release that writes its files."""

    def __init__(self, folder, python):
        self.folder, self.python, self.issuer = folder / "ledger", python, Issuer()
        self.run("new", self.folder, cwd=folder)
        (self.folder / "keys.json").write_text(json.dumps({"keys": [self.issuer.public]}))
        self.edit(
            "\nport =",
            f'\ntokens = {{ issuer = "{ISSUER}", audience = "{AUDIENCE}", keys = "keys.json" }}\nport =',
        )

    def run(self, *words, cwd=None):
        command = [self.python, "-B", "-m", "sequencer.cli", *words]
        return subprocess.run(
            command, cwd=cwd or self.folder, check=True, stdout=subprocess.PIPE, text=True
        ).stdout

    def edit(self, old, new):
        file = self.folder / "pyproject.toml"
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new, 1))

    def build(self, provider, tag, base=None):
        root = self.folder.with_name(f"image-{tag}")
        if base is not None:
            shutil.copytree(base, root, symlinks=True)
        shutil.copytree(self.folder, root / "app")
        return load_variant(provider, "sequencer-node", f"localhost/http-ledger:{tag}", root=root)

    def deploy(self, namespace, image, *options):
        namespace.run("apply", *options, "--filename=-", stdin=self.run("manifests", "--image", image))


def wait_for(what, look):
    until(what, look, limit_s=STEP_S, look="See `kubectl describe sms`, and the logs of the pods.")


def wait_until_ready(namespace, *names):
    namespace.run("wait", "--for=condition=Ready", f"--timeout={STEP_S}s", *names)


def test_the_move_from_a_deployment_and_later_releases_fail_no_request(
    namespace, provider, operator, tmp_path, monkeypatch, say
):
    monkeypatch.setenv("KUBECTL_APPLYSET", "true")
    project, api = (
        Project(tmp_path, released_build().python),
        Resource(namespace, "statemachineservice", "api"),
    )
    members = f'[tool.sequencer.cluster]\nreplicas = 1\nimage = "{load_released(provider)}"\n'
    project.edit("[tool.mypy]", members + "\n[tool.mypy]")
    old = project.build(provider, "released", released_root())

    def answers():
        return namespace.run("logs", "caller").splitlines()

    def wait_for_answers():
        goal = len(answers()) + 40
        wait_for("more answers", lambda: len(answers()) > goal)

    def pods():
        selected = ("--selector=sequencer.dev/service=api", "--output=jsonpath={.items[*].metadata.uid}")
        return set(namespace.run("get", "pods", *selected).split())

    say("deploying with release 0.4.0")
    with released_operator(provider, operator):
        project.deploy(namespace, old, *PRUNE)
        wait_for("the Deployment serves", lambda: len(namespace.ready_pods("sequencer.dev/http=api")) == 2)
        words = ("--restart=Never", f"--image={old}", "--command", "--", "python", "-c", CALLER)
        namespace.run("run", "caller", *words, project.issuer.token("ann"))
        namespace.wait_for_pods("run=caller", 1)
        wait_for_answers()
        objects = (
            "get",
            "deployment,service,pdb",
            "api",
            "--output=jsonpath={.items[*].metadata.resourceVersion}",
        )
        before = namespace.run(*objects)
    project.python = Path(sys.executable)
    project.edit("replicas = 1\n", "replicas = 1\nbackup = false\n")
    first = project.build(provider, "1")
    assert namespace.run(*objects) == before, "the new operator has changed an object of the Deployment"

    say("moving the gateway, with pruning")
    address = namespace.run("get", "service", "api", "--output=jsonpath={.spec.clusterIP}")
    namespace.run("label", "deployment,service", "api", "applyset.kubernetes.io/part-of-")
    project.deploy(namespace, first, *PRUNE)
    wait_until_ready(namespace, "sms/api", "sms/ledger")
    wait_for_answers()
    namespace.run("delete", "deployment", "api", "--cascade=foreground")
    wait_for(
        "its identity is gone",
        lambda: "api" not in Resource(namespace, KIND, "main").status()["tls"]["identities"],
    )
    assert namespace.run("get", "service", "api", "--output=jsonpath={.spec.clusterIP}") == address

    say("a release that never becomes ready")
    working = pods()
    project.edit("keys.json", "${KEYS:-keys.json}")
    second = project.build(provider, "2")
    api.patch({"image": second, "env": [{"name": "KEYS", "value": "missing.json"}]})
    wait_for("the reason", lambda: "tokens.keys" in api.condition("Stalled").get("message", ""))
    say(api.condition("Stalled")["message"])
    assert working < pods() and api.condition("Available")["status"] == "True"

    shown = json.loads(run_plugin(namespace, "status", "--output=json"))
    assert [(one["name"], one["ready"]) for one in shown["gateways"]] == [("api", "2/2")]

    say("its correction, with a single replica")
    api.patch({"env": None, "replicas": 1})
    wait_until_ready(namespace, "sms/api")
    wait_for("the other pods are gone", lambda: len(pods()) == 1)
    assert not working & pods()
    wait_for_answers()

    namespace.run("exec", "caller", "--", "python", "-c", "open('/dev/shm/stop', 'w')")
    wait_for("the caller ends", lambda: answers()[-1].startswith("end"))
    *statuses, end = answers()
    say(f"{len(statuses)} requests")
    # Beyond the daily limit, the ledger refuses.
    assert set(statuses) <= {"201", "402"}
    assert end == f"end {10_000 - statuses.count('201')} 200"


@pytest.mark.usefixtures("operator")
def test_a_secondary_site_is_healthy_and_serves_after_the_switchover_instead_of_the_primary(
    namespace, provider, kubectl, kube_nodes, storage, tmp_path, say
):
    project = Project(tmp_path, sys.executable)
    project.edit("\nport =", '\nreplicas = 1\nnetwork.type = "NodePort"\nport =')
    project.edit("\nversion =", "\nreplicas = 1\nversion =")
    image, spec = project.build(provider, "sites"), SMALL | {"replicas": 1, "backup": storage.backup}

    def client(site):
        port = site.run("get", "service", "api", "--output=jsonpath={.spec.ports[0].nodePort}")
        headers = {"Authorization": f"Bearer {project.issuer.token('ann')}"}
        url = f"http://{kube_nodes[0].address}:{port}"
        return httpx2.Client(base_url=url, headers=headers, trust_env=False, timeout=15)

    def pay(site, key):
        try:
            with client(site) as caller:
                body = {"target": "bob", "cents": 100}
                return caller.post("/transfers", json=body, headers={"Idempotency-Key": key}).status_code
        except httpx2.TransportError:
            return None

    def next_booking(site, after):
        """Return the id and the key of the first booking behind an id."""
        with client(site) as caller, caller.stream("GET", "/events", params={"after": after}) as stream:
            fields = {}
            for line in stream.iter_lines():
                if not line and fields.get("event") == "Booked":
                    return fields["id"], json.loads(fields["data"])["key"]
                name, _, value = line.partition(": ")
                fields = fields | {name: value} if line else {}
        raise AssertionError(f"the stream has ended with {stream.status_code}")

    with new_namespace(kubectl) as far:
        for site in (namespace, far):
            storage.grant(site)
        primary, secondary = Resource(namespace, KIND, "main"), Resource(far, KIND, "main")
        primary.apply(spec)
        project.deploy(namespace, image)
        wait_until_ready(namespace, "sms/api")
        wait_for("a transfer", lambda: pay(namespace, "first") == 201)
        last, _ = next_booking(namespace, 0)
        assert pay(namespace, "second") == 201

        say("starting the secondary site")
        restore = {"cluster": primary.status()["clusterId"]}
        secondary.apply(spec | {"bootstrap": {"restore": restore | {"prepareOnly": True}}})
        project.deploy(far, image)
        wait_until_ready(far, "seq/main", "sms/ledger", "sms/api")
        api = Resource(far, "statemachineservice", "api")
        assert (api.status()["phase"], pay(far, "early")) == ("Secondary", None)

        say("switching over")
        waiting = far.pod_uid("api-0")
        secondary.apply(spec | {"bootstrap": {"restore": restore | {"prepareOnly": False, "replace": True}}})
        wait_for("a transfer at the new site", lambda: pay(far, "third") == 201)
        assert far.pod_uid("api-0") == waiting
        assert pay(namespace, "late") in (None, 503)
        assert next_booking(far, last)[1] == "second"
        with client(far) as caller:
            assert caller.get("/balance").json()["cents"] == 9700
        wait_for("the new site is available", lambda: api.condition("Available")["status"] == "True")
        say(
            Resource(namespace, "statemachineservice", "api").wait_for_condition("Available", "False")[
                "message"
            ]
        )
        assert pay(namespace, "late") is None

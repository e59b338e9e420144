"""The project of `sequencer new` serves HTTP on Kubernetes, and a rolling restart of its gateway fails no request.

Real: the installed wheel, the generated Dockerfile and manifests, the operator, and a caller in a pod.
"""

import json
from functools import partial
from importlib.metadata import version

import pytest
from support.http.site import AUDIENCE, ISSUER, Issuer
from support.shown_output import run_shell

from e2e.cluster import until
from e2e.workstation import REGISTRY, workstation

IMAGE = f"{REGISTRY}/ledger:1"
DEPLOY = f"""
docker build --build-arg BASE_IMAGE={REGISTRY}/sequencer-node:{version("sequencer-node")} --tag {IMAGE} --push .
printf '[tool.sequencer.cluster]\\nbackup = false\\n' >> pyproject.toml
sequencer manifests --image {IMAGE} | kubectl apply -f -
kubectl wait --for=condition=Ready sms/ledger --timeout=5m
kubectl rollout status deployment/api --timeout=5m
"""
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
            say(repr(error))
            connection.close()
        if not is_kept:
            connection.close()
        time.sleep(0.02)

threads = [threading.Thread(target=pay, args=(one,)) for one in (True, False)]
[one.start() for one in threads]
[one.join() for one in threads]
connection = http.client.HTTPConnection("api", 8000, timeout=60)
say("end", json.loads(send(connection, "GET", "/balance")[1])["cents"], send(connection, "GET", "/docs")[0])
"""


@pytest.mark.soak
@pytest.mark.alone  # The default resources of a cluster and its services need most cores of a small host.
@pytest.mark.usefixtures("operator")
def test_a_rolling_restart_fails_no_request(namespace, tmp_path, say):
    home, issuer = tmp_path / "home", Issuer()
    home.mkdir()

    def answers():
        return namespace.run("logs", "caller").splitlines()

    def wait_for(what, look):
        until(what, look, limit_s=120, look="See the logs of the pods.")

    with workstation(tmp_path, namespace) as user:
        shell = partial(run_shell, variables=user.variables, limit_s=600)
        shell("sequencer new ledger", home)
        (home / "ledger/keys.json").write_text(json.dumps({"keys": [issuer.public]}))
        tokens = f'tokens = {{ issuer = "{ISSUER}", audience = "{AUDIENCE}", keys = "keys.json" }}\n'
        project = home / "ledger/pyproject.toml"
        project.write_text(project.read_text().replace("port =", tokens + "port =", 1))
        shell(DEPLOY, home / "ledger")
        words = ("--restart=Never", f"--image={IMAGE}", "--command", "--", "python", "-c", CALLER)
        namespace.run("run", "caller", *words, issuer.token("ann"))
        namespace.wait_for_pods("run=caller", 1)
        wait_for("the first answers", lambda: len(answers()) > 20)
        for _ in range(3):
            old = namespace.ready_pods("sequencer.dev/http=api")
            shell("kubectl rollout restart deployment/api; kubectl rollout status deployment/api", home)
            wait_for(
                "the old pods are gone", lambda old=old: not old & set(namespace.run("get", "pods").split())
            )
        namespace.run("exec", "caller", "--", "python", "-c", "open('/dev/shm/stop', 'w')")
        wait_for("the caller ends", lambda: answers()[-1].startswith("end"))
    *statuses, end = answers()
    say(f"{len(statuses)} requests")
    # Beyond the daily limit, the ledger refuses.
    assert set(statuses) <= {"201", "402"}
    assert end == f"end {10_000 - statuses.count('201')} 200"

"""A small `kubectl` for tests of the plugin: the commands that it uses, with the options and errors of the real one.

Requests go to the API server in FAKE_SERVER. `sequencer` runs the plugin, and `exec` runs a Python program as in a pod.
The folder FAKE_FOLDER has:

- `logs/POD`: the log of a pod; `POD.pid` is the process that follows it.
- `network`: a JSON object with the addresses that only pods reach, each with the real address behind it.
- `dialed`: the addresses to which pods have connected; `POD.exec` is the process that runs in a pod.
- `forbidden`: the permissions that the user lacks, such as `get secrets`, one on each line.
- `calls`: the command lines so far.
"""

import json
import os
import signal
import socket
import sys
import time
import urllib.parse
from pathlib import Path
from typing import Any, NoReturn

API = {
    "pods": "/api/v1",
    "secrets": "/api/v1",
    "leases.coordination.k8s.io": "/apis/coordination.k8s.io/v1",
    "statefulsets": "/apis/apps/v1",
    "sequencerclusters.sequencer.dev": "/apis/sequencer.dev/v1alpha1",
    "statemachineservices.sequencer.dev": "/apis/sequencer.dev/v1alpha1",
}
KINDS = {
    "pods": "Pod",
    "leases": "Lease",
    "statefulsets": "StatefulSet",
    "sequencerclusters": "SequencerCluster",
    "statemachineservices": "StateMachineService",
}
FOLDER = Path(os.environ["FAKE_FOLDER"])
DEFAULT_NAMESPACE = "trading"


def main(words: list[str]) -> None:
    """Run one command line."""
    if words[0] == "sequencer":
        os.execv(  # noqa: S606  # as the real one
            sys.executable,
            [sys.executable, "-c", "from sequencer.cli.kubectl import main; main()", *words[1:]],
        )
    with (FOLDER / "calls").open("a", encoding="utf-8") as file:
        file.write(json.dumps(words) + "\n")
    words, options, remote = parse(words)
    command, *names = words
    if "--request-timeout" in options and "KUBERNETES_SERVICE_HOST" in os.environ:
        # With this option, the real one ignores the service account of its pod.
        fail(
            "The connection to the server localhost:8080 was refused - did you specify the right host or port?"
        )
    if command == "get":
        get(names, options)
    elif command == "patch":
        patch(names, options)
    elif command == "logs":
        logs(names[0], options)
    elif command == "exec":
        execute(names[0], remote)
    else:
        fail(f'error: unknown command "{command}" for "kubectl"')


def parse(words: list[str]) -> tuple[list[str], dict[str, str], list[str]]:
    """Split a command line into words, options and the command after `--`."""
    remote = words[words.index("--") + 1 :] if "--" in words else []
    found: list[str] = []
    options: dict[str, str] = {}
    rest = iter(words[: words.index("--")] if "--" in words else words)
    for word in rest:
        if word in {"--context", "--namespace", "--output", "--patch", "-l"}:
            options[{"-l": "--selector"}.get(word, word)] = next(rest)
        elif word.startswith("-"):
            name, _, value = word.partition("=")
            options[name] = value
        else:
            found.append(word)
    return found, options, remote


def get(names: list[str], options: dict[str, str]) -> None:
    """Print one object, or a list of objects of several kinds."""
    plurals = names[0].split(",")
    namespace = "" if "--all-namespaces" in options else options.get("--namespace", DEFAULT_NAMESPACE)
    authorize("get" if len(names) > 1 else "list", plurals[0])
    if len(names) > 1:
        sys.stdout.write(json.dumps(ask("GET", plurals[0], namespace, names[1])) + "\n")
        return
    items: list[Any] = []
    for plural in plurals:
        labels, fields = options.get("--selector", ""), options.get("--field-selector", "")
        query = urllib.parse.urlencode({"labelSelector": labels, "fieldSelector": fields})
        found = ask("GET", plural, namespace, "", query)["items"]
        items += [{"kind": KINDS[plural.partition(".")[0]], **one} for one in found]
    sys.stdout.write(json.dumps({"kind": "List", "apiVersion": "v1", "items": items}) + "\n")


def patch(names: list[str], options: dict[str, str]) -> None:
    """Patch objects."""
    namespace = options.get("--namespace", DEFAULT_NAMESPACE)
    for name in names[1:]:
        found = ask("PATCH", names[0], namespace, name, body=json.loads(options["--patch"]))
        sys.stdout.write(
            (json.dumps(found) if "--output" in options else f"{names[0]}/{name} patched") + "\n"
        )


def ask(
    method: str,
    plural: str,
    namespace: str,
    name: str = "",
    query: str = "",
    body: object = None,
) -> Any:  # any JSON value
    """Send one request, and return the answer; errors end the process as they end `kubectl`."""
    path = f"{API[plural]}{f'/namespaces/{namespace}' if namespace else ''}/{plural.partition('.')[0]}"
    server = os.environ["FAKE_SERVER"]
    host, _, port = server.removeprefix("http://").rpartition(":")
    data = "" if body is None else json.dumps(body)
    # The import of `http.client` would take longer than all the rest of this process.
    request = (
        f"{method} {path}{f'/{name}' if name else ''}?{query} HTTP/1.0\r\n"
        f"Content-Type: application/merge-patch+json\r\nContent-Length: {len(data)}\r\n\r\n{data}"
    )
    try:
        with (
            socket.create_connection((host.encode(), int(port))) as connection,
            connection.makefile("rb") as answer,
        ):
            connection.sendall(request.encode())
            head, _, content = answer.read().partition(b"\r\n\r\n")
    except OSError:
        fail(f"The connection to the server {server} was refused - did you specify the right host or port?")
    status, found = int(head.split()[1]), json.loads(content)
    if status >= 300:
        refuse(plural, name, status, found)
    return found


def refuse(plural: str, name: str, status: int, found: dict[str, str]) -> NoReturn:
    """End the process with the error for an answer of the API server."""
    if "requested resource" in found["message"]:
        fail(f'error: the server doesn\'t have a resource type "{plural.partition(".")[0]}"')
    text = f'{plural} "{name}" not found' if status == 404 else found["message"]
    fail(f"Error from server ({found['reason']}): {text}")


def logs(pod: str, options: dict[str, str]) -> None:
    """Print the log of a pod, and with `--follow` new lines until the process is ended."""
    path = FOLDER / "logs" / pod
    if not path.exists():
        fail(
            f'Error from server (BadRequest): container "node" in pod "{pod}" is waiting to start: PodInitializing'
        )
    if "--follow" in options:
        (FOLDER / f"{pod}.pid").write_text(str(os.getpid()), encoding="ascii")
    with path.open(encoding="utf-8") as file:
        while True:
            text = file.read()
            sys.stdout.write(text)
            sys.stdout.flush()
            if "--follow" not in options:
                return
            if not text:
                time.sleep(0.02)


def execute(pod: str, remote: list[str]) -> None:
    """Run a Python program with the network of the pods."""
    authorize("create", "pods/exec")
    assert remote[:-1] == ["python3", "-I", "-S", "-c"]
    connect = socket.create_connection

    def connect_in_pod(address: tuple[str, int], timeout: float) -> socket.socket:
        wanted = f"{address[0]}:{address[1]}"
        with (FOLDER / "dialed").open("a", encoding="ascii") as file:
            file.write(f"{wanted}\n")
        real = json.loads((FOLDER / "network").read_text(encoding="ascii")).get(wanted)
        if real is None:
            raise ConnectionRefusedError
        host, _, port = real.rpartition(":")
        return connect((host, int(port)), timeout)

    socket.create_connection = connect_in_pod
    (FOLDER / f"{pod}.exec").write_text(str(os.getpid()), encoding="ascii")
    exec(remote[-1], {"__name__": "__main__"})  # noqa: S102  # the plugin's own program


def authorize(verb: str, resource: str) -> None:
    """End the process if the user lacks a permission."""
    if f"{verb} {resource}" in (FOLDER / "forbidden").read_text(encoding="ascii").splitlines():
        fail(
            f'Error from server (Forbidden): {resource} is forbidden: User "ada" cannot {verb} resource "{resource}" '
            f'in API group "" in the namespace "{DEFAULT_NAMESPACE}"'
        )


def fail(text: str, code: int = 1) -> NoReturn:
    """End the process with an error."""
    sys.stderr.write(f"{text}\n")
    sys.exit(code)


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    main(sys.argv[1:])

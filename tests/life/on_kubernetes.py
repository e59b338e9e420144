"""An administrator on Kubernetes, who applies manifests and types `kubectl sequencer ...`, and the shipped operator.

The operator's own round observes, judges, plans and applies. Only its HTTP session and its API client are replaced.
"""

import asyncio
import base64
import contextlib
import json
import logging
import types
from unittest import mock

from life import shell
from life.kubernetes import NAMESPACE, Kubelet, Objects, Unwatched
from life.log_facts import NAME
from life.releases import AUDIT, DEPOSIT, HOLD
from life.story import require
from sequencer.errors import UnavailableError
from sequencer.kubernetes import Kubectl
from sequencer.verdict.consents import NO_WAY_BACK, accept_words, accepting
from sequencer_operator.kube import Conflict
from sequencer_operator.node_admin import NodeAdmin, OrderRefusedError
from sequencer_operator.plan.names import credentials_name, members_name
from sequencer_operator.plan.node_config import ADMIN_TOKEN_KEY
from sequencer_operator.resource_loop import BUSY_S, QUIET_S, SETTLED_S, Reconciler
from support.stepped.cluster import HOST

KIND = "StateMachineService"
WAIT = ("--wait", "4")
DAY_S = 86_400
_ORDERS = {"approve", "abort", "rollback", "skip"}


class _Session:
    """The part of a session of `aiohttp` that the operator uses, on the stepped network."""

    def __init__(self, transport):
        self._transport = transport

    def get(self, url, **options):
        return self.request("GET", url, **options)

    @contextlib.asynccontextmanager
    async def request(self, method, url, *, headers=None, **options):
        body = json.dumps(options["json"]).encode() if options.get("json") is not None else None
        try:
            response = self._transport.request(method, url, body=body, headers=headers)
        except UnavailableError as error:
            raise OSError(str(error)) from error

        async def decoded(**_):
            return json.loads(response.body)

        yield types.SimpleNamespace(status=response.status, json=decoded)


class OnKubernetes:
    """Has the same methods as `ByHand`."""

    is_synchronous = False
    status_lag_s = SETTLED_S + 2 * BUSY_S
    """The operator sees a halt in its next round, and reports it once it has lasted."""

    def __init__(self, history):
        self._history, self._ground = history, history.ground
        self._images, self._next_s, self._seen, self._kubelet_s = {}, 0.0, 0, 0.0
        self._wants_correction = False
        program = self._ground.program("operator", self._turn)
        self._clock = program.environment.clock
        self._objects = Objects(self._clock)
        self._kubelet = Kubelet(self._ground, self._objects, self._find_image, history.starting)
        self.start, self.wipe = self._kubelet.start, self._kubelet.wipe
        self._add_cluster()
        self._transport, self._starts = program.environment.transport, 0
        self.restart_operator()
        self._loop = asyncio.new_event_loop()
        self._ground.at_exit(self._loop.close)
        self._ground.listen_to(logging.getLogger("sequencer_operator"), logging.INFO)

    def restart_operator(self):
        """Replace the operator by one that remembers nothing."""
        self._starts += 1
        lease = types.SimpleNamespace(
            is_held=True, identity="operator", epoch=self._starts, namespace=NAMESPACE
        )
        admin = NodeAdmin(_Session(self._transport))
        self._operator = Reconciler(self._objects, admin, lease, Unwatched(), now=self._objects.now)

    def _add_cluster(self):
        member = {"id": 1, "data": "data", "kubeNode": "kube", "host": HOST, "isInitialised": True}
        record = {"cluster": self._ground.cluster.connection.cluster, "tls": "Plain"}
        record["members.json"] = json.dumps([{**member, "ports": [7400, 7401]}])
        token = {ADMIN_TOKEN_KEY: base64.b64encode(32 * b"t").decode()}
        for kind, name, fields in (
            (
                "SequencerCluster",
                "main",
                {"spec": {"image": "node:1", "replicas": 1, "tls": {"mode": "Disabled"}}},
            ),
            ("ConfigMap", members_name("main"), {"data": record}),
            ("Secret", credentials_name("main"), {"data": token}),
        ):
            self._objects.put({"kind": kind, "metadata": {"name": name}, **fields})

    def _turn(self):
        """Run the kubelet often, and the operator when its loop would wake up."""
        now_s = self._clock.monotonic()
        if now_s >= self._kubelet_s and not self._ground.is_in_a_replica:
            self._kubelet_s = now_s + 0.25
            self._kubelet.turn()
        if self._objects.writes != self._seen:
            self._seen, self._next_s = self._objects.writes, min(self._next_s, now_s + QUIET_S)
        if now_s >= self._next_s:
            try:
                _, is_busy = self._loop.run_until_complete(self._operator.look((KIND, NAMESPACE, NAME)))
            except (Conflict, OrderRefusedError) as error:
                self._ground.story.tell(f"the operator retries: {error}")
                is_busy = True
            self._next_s = self._clock.monotonic() + (BUSY_S if is_busy else SETTLED_S)

    def _find_image(self, image):
        return self._images[image.rpartition(":")[2]]

    @property
    def units(self):
        """The pods."""
        return self._kubelet.pods

    @property
    def _resource(self):
        return self._objects.stored[KIND, NAME]

    # Commands.

    def _plugin(self, *words):
        def kubectl(_, verb, kind, name, *options):
            assert (verb in ("get", "patch"), name) == (True, NAME), f"kubectl {verb} {kind} {name}"
            if verb == "patch":
                try:
                    self._objects.patch(KIND, NAME, json.loads(shell.option(options, "--patch")))
                except Conflict:
                    raise Kubectl().explain(
                        "Error from server (Conflict): the object has been modified"
                    ) from None
            return json.dumps(self._resource)

        with (
            mock.patch.object(Kubectl, "run", kubectl),
            mock.patch("sequencer.kubernetes._calls.time", self._ground.cluster.environment.clock),
            mock.patch("secrets.token_hex", return_value=f"request-{self._objects.writes}"),
        ):
            return self._history.command(["kubectl", "sequencer", *map(str, words)])

    def run(self, *words):
        """Run `kubectl sequencer service ...`, without its tunnel."""
        if words[0] in ("take-over", "rewind"):
            return shell.Result(1, "")
        return self._history.command(["sequencer", "service", *map(str, words)], self._ground.flags)

    # Manifests.

    def deploy(self, release, previous=None, *, keeps_disks=False):
        """Apply the manifest of a release. Annotations and status stay, as with `kubectl apply`."""
        setting = self._ground.setting
        self._images[release.digest] = self._images[release.digest[:8]] = release
        expected = [
            dict(zip(("message", "field"), one.split(".", 1), strict=True), reason="intended")
            for one in release.expected
        ]
        spec = {"clusterRef": "main", "image": f"bank:{release.digest[:8]}", "entrypoints": ["bank:Bank"]}
        spec |= {"version": release.version, "replicas": setting.replicas, "agree": setting.agree}
        spec |= {"clientSchemas": [DEPOSIT, HOLD, AUDIT], "args": ["--tick", "1"]}
        spec["canary"] = {"minMessages": 2, "minSeconds": 0, "expected": expected}
        old = self._objects.stored.get((KIND, NAME), {"kind": KIND, "metadata": {"name": NAME}})
        self._objects.put({**old, "spec": spec})

    def remove(self, version):
        """Nothing: the operator removes a canary once the manifest names another one."""

    def retire(self, *needed):
        """Nothing: the operator removes the replicas that are not needed."""

    def revive(self, *releases):
        """Apply the manifest of the canary, if another one has replaced it. Kubernetes restarts pods by itself."""
        canary = self._history.canary
        if canary in releases and self._resource["spec"]["version"] != canary.version:
            self.deploy(canary)

    def reapply(self, release):
        """Apply an older manifest. For a day after a promotion, that of the version before asks for a rollback."""
        properties, log = self._history.properties, self._history.log.read()
        if [release] == properties.line[-2:-1] and self._clock.time() - log.switched_ns / 1e9 < DAY_S:
            properties.wishes.add(release.version)
        self.deploy(release)

    def recreate(self, release):
        """Delete the resource with all its pods and volumes, and apply the manifest of the active release."""
        self._objects.remove(KIND, NAME)
        self._ground.run(0.5)
        self.deploy(release)

    # Orders.

    def promote(self, release, flags):
        """Approve a version. The consents that a refusal may ask for are fields of the resource."""
        names = shell.accepted(flags)
        consents = {"requireWayBack": False} if NO_WAY_BACK in names else {}
        consents |= {"mayLose": names} if shell.accepts_loss(flags) else {}
        self._objects.patch(KIND, NAME, {"spec": {"canary": consents}})
        if self._resource["spec"]["version"] != release.version:
            return shell.Result(1, "")
        result = self._plugin("approve", NAME, "--wait", 3)
        lost = self._resource["status"].get("canary", {}).get("lost", ())
        text = result.text.replace("requireWayBack", f" {accepting(NO_WAY_BACK)}")
        text = text.replace("mayLose", f" {accepting(*lost)}")
        return result._replace(text=text)

    def rollback(self, flags):
        """Return to the version before. If the refusal advises other steps first, take them."""
        history, line = self._history, self._history.properties.line
        result = self._plugin("rollback", NAME, "--wait", 10, *accept_words(shell.accepted(flags)))
        if "sequencer abort" in result.text and self._plugin("abort", NAME, *WAIT).code == 0:
            history.canary = None
        elif "apply its manifest" in result.text and len(line) > 1:
            self.deploy(line[-2])
            return self.promote(line[-2], flags)
        return result

    def abort(self, release):
        """Withdraw the canary."""
        if self._resource["spec"]["version"] != release.version:
            return shell.Result(1, "")
        return self._plugin("abort", NAME, *WAIT)

    def skip(self, position):
        """Skip an input."""
        return self.run("skip", NAME, position)

    # Status.

    def differences(self, release):
        """Return whether the status of the resource shows that the canary differs from the active version."""
        canary = self._resource.get("status", {}).get("canary", {})
        return canary.get("version") == release.version and shell.names_difference(canary.get("unmet", ()))

    def answering_version(self):
        """Return the version that answers, if the phase is `Ready`; otherwise None."""
        status = self._resource.get("status", {})
        if status.get("phase") != "Ready":
            return None
        ready = next(one for one in status["conditions"] if one["type"] == "Ready")
        asked, version = self._resource["spec"]["version"], status["active"]["version"]
        if (ready["status"], ready["observedGeneration"]) == (
            "True",
            self._resource["metadata"]["generation"],
        ):
            waits = asked > version and status.get("canary", {}).get("phase") == "AwaitingApproval"
            require(
                asked == version or waits, "up is true", f"Ready for version {asked}, but {version} answers"
            )
        return version

    def advice(self):
        """Return the orders that the conditions advise."""
        conditions = self._resource.get("status", {}).get("conditions", ())
        # These only repeat the message of another condition.
        repeats = {"Reconciling", "Stalled", "ChangeBlocked"}
        text = "\n".join(
            one["message"] for one in conditions if repeats.isdisjoint((one["type"], one["reason"]))
        )
        self._wants_correction = "Deploy corrected code as a spec.version above" in text
        self._ground.story.tell(f"the conditions say:\n{text}")
        commands = list(shell.quoted_commands(text))
        ways = [[words] for words in commands if _ORDERS & set(words)]
        # A skip needs nothing else, so it comes first.
        return sorted(ways, key=lambda way: "skip" not in way[0])

    def follow(self, words):
        """Run an advised command line."""
        words = shell.without(words, "-n", "--namespace", "--cluster")[2:]
        history = self._history
        if words[0] == "service":
            return self.run(*words[1:])
        if words[0] == "rollback":
            return self.rollback(words)
        if words[0] != "approve":
            return self._plugin(*words)
        if self._wants_correction:
            self._wants_correction = False
            self.deploy(history.release_of(max(one.version for one in history.releases) + 1))
        release = self._find_image(self._resource["spec"]["image"])
        history.properties.wishes.add(release.version)
        return self.promote(release, words)

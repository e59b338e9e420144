"""One process of a gateway: the real `GatewayHost` with the real client, and a port in memory."""

import asyncio
import zlib

import msgspec
from life.edges.ground import running_process
from life.edges.lines import Program
from life.story import require
from sequencer.gateway import GatewayHost, GatewaySettings
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.gateway.loader import read_config
from sequencer.hosting.snapshots import SnapshotDirectory

_MESSAGES_PER_COMPARISON = 8


class GatewayProcess(Program):
    """See the module's description.

    Args:
        snapshots: Head and data of the snapshots of all gateways, by position. It adds its own.
        states: The state of the gateways in front of some messages, by position. Its own must be equal.
        start: Position of the only snapshot in its directory; 0 for none.
    """

    def __init__(self, cluster, name, gateway_class, code, snapshots, states, start):
        super().__init__(cluster, name)
        ground, state = self.ground, self.ground.directory / name
        self.code, self.directory, self.pipes, self.port = code, state / "files", [], None
        self._states, self._stopping = states, asyncio.Event()
        path = ground.directory / "fix.toml"
        self.gateway = gateway = gateway_class(read_config(path, gateway_class.config_type))
        skew_ns = ground.dice.choice((0, 0, -300, 300)) * 10**6
        gateway.clocks = lambda: (ground.now_ns() + skew_ns, int(ground.time() * 1e9))
        gateway.config_path = path
        if code != "altered":
            self._apply, gateway.on_log_message = gateway.on_log_message, self._compare_and_apply
        directory = _Directory(state / str(len(ground.processes)), {} if code == "altered" else snapshots)
        if start:
            head, data = snapshots[start]
            directory.save(msgspec.structs.replace(head, cluster=cluster.uuid), data)
        # Only the client has the store, so that the history chooses the snapshot.
        settings = GatewaySettings(
            **self.place,
            group="fix",
            name=name,
            state=state,
            timeout_s=ground.setting.timeout_s,
            tick_s=0.15,
            window_messages=ground.setting.window,
            snapshot_bytes=4096 if ground.setting.gateways > 1 else 512,
        )
        keeper = GatewaySnapshots(settings, gateway, directory, environment=self.environment)
        self.link = GatewayHost(settings, gateway, keeper, self.client)
        # The collector cannot free a host, because it does not see all references of the native reader.
        ground.cleanup.callback(vars(self.link).clear)
        self._task = self.spawn(self.link.run(self._stopping))

    @property
    def position(self):
        """Position up to which it has read the log."""
        return self.link.position

    @property
    def may_speak(self):
        """Whether it runs, and is active."""
        return self.is_running and self.link.may_speak

    @property
    def is_listening(self):
        """Whether it runs, and its port is open."""
        return self.is_running and self.port is not None and self.port.is_open

    def hand_over(self):
        """Give the role to the next gateway, as SIGUSR1 does."""
        self.run(self.ground.call_soon, self.link.hand_over)

    def thaw(self):
        """Continue the process."""
        super().thaw()
        for pipe in self.pipes:
            pipe.wake()

    def kill(self, *, is_noticed=False):
        """End the process at once. If a node notices that, it closes the session, as it does for a lifeline."""
        super().kill()
        for pipe in list(self.pipes):
            pipe.abort()
        if is_noticed and self.cluster.is_up and (session := self.link.member.session)[0]:
            client = self.cluster.hand(f"end of {session}").client
            client.end_session(self.link.settings.session, *session)
            client.close_session()
            while client.poll(0):
                pass

    async def stop(self):
        """End the process as SIGTERM does."""
        self.thaw()
        self._stopping.set()
        await asyncio.wait([self._task], timeout=30)
        require(self._task.done(), "all comes to rest", f"{self.name} does not stop")
        self.kill()

    def _compare_and_apply(self, message):
        is_chosen = not zlib.crc32(message.position.to_bytes(8)) % _MESSAGES_PER_COMPARISON
        if is_chosen and (state := self.gateway.snapshot()) is not None:
            require(
                state == self._states.setdefault(message.position, state),
                "gateways agree",
                f"{self.name} has another state at position {message.position}",
            )
        self._apply(message)


class _Directory(SnapshotDirectory):
    def __init__(self, path, saved):
        super().__init__(path)
        self._saved = saved
        path.mkdir(parents=True)

    def save(self, head, kernel):
        self._saved[head.position] = head, kernel
        return super().save(head, kernel)


class Port:
    """The port of the running process, and the server behind it. The host decides when it takes a connection."""

    def __init__(self, host, port, take, *, is_shared):
        self.port, self.take, self.is_open, self.factory = self, take, True, None
        running_process().port = self

    def listen(self, *, is_wanted):
        """Accept connections, or refuse them."""
        self.is_open = is_wanted

    def chosen(self, on_close):
        """Take the place of `ChosenConnections`."""
        self._on_close = on_close
        return self

    def pass_on(self, pipe, address):
        """Let the gateway have a connection."""
        asyncio.get_running_loop().call_soon(pipe.accept, self.factory)

    def close(self):
        """Close the port."""
        self.is_open = False
        self._on_close()

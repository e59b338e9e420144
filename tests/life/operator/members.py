"""The ground truth of a cluster: disks, processes and a leader, by the rules of docs/internals/membership.md.

A log is only its length and its list of members. A leader appends only while a majority follows it, so logs never
diverge. Like Raft, an election trusts every disk: data that was created twice elects a leader that lacks messages.
"""

from dataclasses import dataclass, field

from life.story import require
from sequencer_operator.node_admin import OrderRefusedError
from sequencer_operator.plan.actions import MemberChange
from sequencer_operator.plan.facts import Checkpoint, NodeFacts

MISSING, CRASHING, LAGGING, DIVERGING = BAD_IMAGES = (
    "node:missing",
    "node:crashing",
    "node:lagging",
    "node:diverging",
)
"""Images that cannot be pulled, that end at once, that never catch up, and that compute another state."""


def majority(voters):
    """Return the size of a majority."""
    return len(voters) // 2 + 1


@dataclass
class Disk:
    """Data of a member. `roster` says for each member whether it votes."""

    data: str
    roster: dict
    position: int = 0


@dataclass
class Process:
    """A running member.

    Attributes:
        peers: Addresses in its configuration, by member.
        delay: Ticks with a leader that it still needs to catch up.
        calls_upwards: Whether it also connects to higher ids, as members that support cluster version 6 do.
    """

    id: int
    disk: Disk
    image: str
    link: str
    admin: str
    peers: dict
    delay: int
    calls_upwards: bool = False
    checkpoint: Checkpoint | None = None

    def reaches(self, other):
        """Return whether the two are connected: the one with the higher id connects to the other."""
        lower, higher = (self, other) if self.id < other.id else (other, self)
        is_called = lower.calls_upwards and lower.peers.get(higher.id) == higher.link
        return self is other or is_called or higher.peers.get(lower.id) == lower.link


@dataclass
class Members:
    """All members of one cluster.

    Attributes:
        roster: Newest list of members, with whether each one votes.
        disks: Data that exists, also on Kubernetes nodes that are down.
        sealed: Members whose permission to create data the operator has withdrawn.
        well: Members that follow the leader, and have caught up.
        learners: Ids that were added as permanent learners.
        readers: Readers in the log, by name.
        services: Names of the services that were announced.
    """

    name: str
    tell: object
    roster: dict = field(default_factory=dict)
    disks: dict = field(default_factory=dict)
    running: dict = field(default_factory=dict)
    sealed: set = field(default_factory=set)
    well: set = field(default_factory=set)
    learners: set = field(default_factory=set)
    leader: int | None = None
    term: int = 0
    acknowledged: int = 0
    highest_id: int = 0
    version: int = 1
    readers: dict = field(default_factory=dict)
    services: set = field(default_factory=set)

    @property
    def voters(self):
        """Ids of the members that vote."""
        return {member for member, votes in self.roster.items() if votes}

    @property
    def ids(self):
        """Ids of the members that vote or shall vote."""
        return self.roster.keys() - self.learners

    @property
    def works(self):
        """Whether a majority of the voters runs, and has caught up."""
        return len(self.well & self.voters) >= majority(self.voters)

    def survives(self, lost=()):
        """Return whether a majority of the voters would still have data without some members."""
        return len((self.voters & self.disks.keys()) - set(lost)) >= majority(self.voters)

    def format(self, member, data, founders):
        """Create the data of a member."""
        require(
            member not in self.sealed,
            "data is created once",
            f"member {member} of {self.name} starts with an empty log again",
        )
        self.disks[member] = Disk(data, dict.fromkeys(founders, True))
        self.roster = self.roster or dict.fromkeys(founders, True)
        self.highest_id = max([self.highest_id, *founders])

    def stop(self, member):
        """End the process of a member."""
        self.running.pop(member, None)
        self.well.discard(member)

    def tick(self):
        """Elect, replicate, and acknowledge one message. Return whether a member is still catching up."""
        if self.leader not in self.running or not self._has_votes(self.running[self.leader]):
            able = (one for _, one in sorted(self.running.items()) if self._has_votes(one))
            self._lead(next((one.id for one in able), None))
        self.well = set()
        if self.leader is None:
            return False
        leader = self.running[self.leader]
        followers = [one for one in self._followers(leader) if one.id in self.roster]
        for one in followers:
            one.delay = max(0, one.delay - 1)
        self.well = {one.id for one in followers if not one.delay}
        self._append()
        return len(self.well) < len(followers)

    def _followers(self, leader):
        return [one for one in self.running.values() if one.image != LAGGING and one.reaches(leader)]

    def _has_votes(self, candidate):
        voters = {member for member, votes in candidate.disk.roster.items() if votes}
        votes = {one.id for one in self._followers(candidate) if one.disk.position <= candidate.disk.position}
        return candidate.id in voters & votes and len(votes & voters) >= majority(voters)

    def _lead(self, member):
        if member != self.leader:
            self.tell(f"{self.name}: " + (f"member {member} leads" if member else "no member leads"))
        self.leader = member
        if member is not None:
            self.term += 1
            require(
                self.running[member].disk.position >= self.acknowledged,
                "no message is lost",
                f"member {member} of {self.name} leads without acknowledged messages",
            )
            self.roster = self.running[member].disk.roster

    def _append(self):
        disk = self.running[self.leader].disk
        disk.position, disk.roster = disk.position + self.works, self.roster
        for member in self.well:
            self.disks[member].position, self.disks[member].roster = disk.position, disk.roster
        if self.works:
            self.acknowledged = disk.position

    def report(self, process):
        """Return what the admin endpoint of a member says."""
        leader = self.running.get(self.leader)
        is_led = leader is not None and process.id in self.roster and process.reaches(leader)
        return NodeFacts(
            id=process.id,
            data=process.disk.data,
            role="leader" if process is leader else "follower",
            term=self.term,
            leader=self.leader if is_led else None,
            is_voter=process.disk.roster.get(process.id, False),
            is_caught_up=process.id in self.well and self.works,
            commit=process.disk.position,
            members=dict(process.disk.roster),
            cluster_version=self.version,
            supported_version=6 if process.calls_upwards else 4,
            readers=tuple(self.readers.values()),
            checkpoint=process.checkpoint,
        )

    def transfer(self, to):
        """Hand the leadership over."""
        _refuse_unless(to in self.well & self.voters, f"member {to} cannot lead")
        self._lead(to)

    def take_checkpoint(self):
        """Have all members that follow the leader compute a digest."""
        self._append()
        for one in map(self.running.get, self.well):
            digest = "other" if one.image == DIVERGING else "right"
            one.checkpoint = Checkpoint(end=(self.term, self.acknowledged), digest=digest)

    def finalize(self, version):
        """Raise the version. The leader would refuse that while a learner is silent."""
        silent = (self.learners & self.roster.keys()) - self.running.keys()
        require(not silent, "a finalization waits for the learners", f"{silent} of {self.name} do not run")
        self.version = version

    def change(self, change, member):
        """Change the list of members, or refuse as the leader does."""
        roster = dict(self.roster)
        if change is MemberChange.ADD:
            _refuse_unless(member > self.highest_id, f"the id {member} has been used")
            require(len(roster) < 16, "the list of members has room", f"{self.name} cannot add {member}")
            roster[member], self.highest_id = False, member
        elif change is MemberChange.PROMOTE:
            require(member not in self.learners, "a learner never votes", f"{self.name} promotes {member}")
            _refuse_unless(member in self.well, f"member {member} has not caught up")
            roster[member] = True
        else:
            _refuse_unless(member in roster and member != self.leader, f"member {member} cannot be removed")
            del roster[member]
        voters = {one for one, votes in roster.items() if votes}
        _refuse_unless(len(voters & self.running.keys()) >= majority(voters), "no majority would be alive")
        self.roster, self.well = roster, self.well & roster.keys()
        self._append()


def _refuse_unless(condition, why):
    if not condition:
        raise OrderRefusedError("refused", why)

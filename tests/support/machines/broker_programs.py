"""Four releases of the broker, and three programs that use its answers."""

from sequencer import reader
from sequencer.connectors.sql import Projection, Table
from sequencer.state_machine import Context, StateMachine, handles
from support.machines.broker import Booked, Broker, Rules


class Broker1(Broker, name="Broker", atomic=True):
    """The first fee."""

    RULES = Rules(50)


class Broker2(Broker, name="Broker", atomic=True):
    """The second fee."""

    RULES = Rules(80)


class Broker3(Broker, name="Broker", atomic=True):
    """The right fee."""

    RULES = Rules(100)


class Broker4(Broker, name="Broker", atomic=True):
    """A wrong fee."""

    RULES = Rules(400)


class Revenue(StateMachine):
    """Adds up the fees."""

    cents: int = 0

    @handles(Booked)
    def add(self, booked: Booked, ctx: Context) -> None:
        """Add a fee."""
        self.cents += booked.fee


class Fees(Projection):
    """A row for each fee."""

    tables = (Table("fees", {"fee": int}),)

    @reader.handles(Booked)
    def insert(self, booked, _delivery):
        """Add a row."""
        self.execute("INSERT INTO fees VALUES ($1)", booked.fee)


class Receipts(reader.Reader):
    """Stands for a sender of mail."""

    @reader.handles(Booked)
    def send(self, _booked, _delivery):
        """Do nothing."""

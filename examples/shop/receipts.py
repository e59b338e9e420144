"""The reader that has an effect outside of the log. It prints; a real shop would send an e-mail."""

from messages import Confirmed
from msgspec import Struct
from sequencer.reader import Delivery, Reader, handles


class Settings(Struct, frozen=True):
    """The table `config` in pyproject.toml."""

    sender: str


class Receipts(Reader):
    """Sends each receipt at least once."""

    config_type = Settings
    config: Settings

    @handles(Confirmed)
    async def send(self, confirmed: Confirmed, delivery: Delivery) -> None:
        """Send one receipt."""
        print(f"From {self.config.sender}: order {confirmed.number} costs {confirmed.cents} cents.")

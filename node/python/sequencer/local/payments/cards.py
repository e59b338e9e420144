"""The calls of the card provider. Each handler returns a result, which its host publishes."""

from datetime import timedelta

import httpx2
from card_messages import Charge, LookUp, PayBack, Result, Unknown
from msgspec import Struct
from sequencer.reader import Delivery, Reader, Retry, handles

DEADLINE = timedelta(seconds=4)


class Settings(Struct):
    """Where the provider is."""

    url: str


class Cards(Reader):
    """A call may happen twice, so each passes the business key, by which the provider recognizes a repeat."""

    config_type = Settings
    concurrency = 100
    timeout_s = 20.0

    async def open(self) -> None:
        """All calls share the connections."""
        self.provider = httpx2.AsyncClient(
            base_url=self.config.url, timeout=None, trust_env=False
        )  # `timeout_s` applies

    async def prove_login(self) -> None:
        """A real provider wants a secret: check here that it is right."""
        await self.open()

    async def close(self) -> None:
        """End the connections."""
        await self.provider.aclose()

    @handles(Charge, deadline=DEADLINE, unknown=Unknown)
    async def charge(self, charge: Charge, delivery: Delivery) -> Result:
        """Charge the card."""
        return await self._call("charges", charge.id, card=charge.card, cents=charge.cents)

    @handles(PayBack, deadline=DEADLINE, unknown=Unknown)
    async def pay_back(self, refund: PayBack, delivery: Delivery) -> Result:
        """Refund a charge."""
        return await self._call("refunds", refund.id, charge=refund.charge)

    @handles(LookUp, deadline=DEADLINE, unknown=Unknown)
    async def look_up(self, wanted: LookUp, delivery: Delivery) -> Result:
        """Settle what an earlier call has done."""
        return await self._call("lookups", wanted.id)

    async def _call(self, path: str, key: str, **fields: object) -> Result:
        try:
            answer = (await self.provider.put(f"/{path}/{key}", json=fields)).raise_for_status()
        except httpx2.HTTPError as error:
            # Never make an objection of this: the provider may have acted.
            raise Retry("the provider does not answer") from error
        return Result(key, answer.json()["objection"])

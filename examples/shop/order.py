"""Places an order, and waits for the end of its chain: python order.py ITEM COUNT."""

import sys

from messages import Confirmed, Order, Refused
from sequencer.client.blocking import Client

with Client.from_environment() as client, client.open_session("till") as session:
    order = Order(sys.argv[1], int(sys.argv[2]))
    print(session.call("orders", order, Confirmed | Refused, through=["stock", "billing"]))

"""Transfers money: python pay.py CENTS.

It uses the cluster of `sequencer dev`, or with `kubectl sequencer connect -- python pay.py CENTS` one on Kubernetes.
"""

import sys
from uuid import uuid4

from ledger import Balance, Booked, GetBalance, Refused, Transfer
from sequencer import Request
from sequencer.client.blocking import Client

with Client.from_environment() as client, client.open_session("payments") as session:
    transfer = Transfer(Request(key=uuid4().hex[:12]), "ann", "bob", int(sys.argv[1]))
    print(session.call("ledger", transfer, Booked | Refused))
    print(client.query("ledger", GetBalance("bob"), Balance).value)

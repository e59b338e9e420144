"""Makes a deposit on the cluster of `sequencer dev`: python deposit.py CENTS."""

import sys

from accounts import Balance, Deposit
from sequencer.client.blocking import Client

with Client.from_directory(".sequencer") as client, client.open_session("counter") as session:
    print(session.call("accounts", Deposit("ann", int(sys.argv[1])), Balance, timeout_s=60))

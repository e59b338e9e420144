"""The other side of the webhook, as a customer would write it: verify the signature, and drop repeats."""

import os
import sqlite3
from contextlib import closing
from pathlib import Path

from fastapi import FastAPI, HTTPException, Request
from standardwebhooks import Webhook, WebhookVerificationError

verifier = Webhook(os.environ["WEBHOOK_SECRET"])
inbox = Path(os.environ.get("INBOX_FILE", ".sequencer/inbox.db"))
app = FastAPI(title="Receiver")


@app.post("/hooks", status_code=204)
async def receive(request: Request) -> None:
    """Store an event once. The sender repeats it until this has answered, so answer only after the commit."""
    body = await request.body()
    try:
        verifier.verify(body, dict(request.headers))
    except WebhookVerificationError, ValueError:
        raise HTTPException(401, "The signature is wrong, or too old.") from None
    inbox.parent.mkdir(parents=True, exist_ok=True)
    with closing(sqlite3.connect(inbox)) as database, database:
        database.execute("CREATE TABLE IF NOT EXISTS events (id TEXT PRIMARY KEY, body TEXT)")
        row = request.headers["webhook-id"], body.decode()
        is_new = database.execute("INSERT OR IGNORE INTO events VALUES (?, ?)", row).rowcount
    if is_new:
        print("verified webhook:", body.decode(), flush=True)

"""`kubectl sequencer repair`: `sequencer service repair`, with the version that the operator has made active."""

from sequencer.cli.kubectl.shared_commands import shared_command
from sequencer.cli.service.app import app

repair = shared_command(app, "service repair")

"""`sequencer service`: options and output of the commands that run and change services."""

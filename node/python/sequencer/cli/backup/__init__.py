"""`sequencer backup`: options and output of the commands that write and use the copy of the log."""

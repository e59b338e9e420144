"""Order entry by FIX 4.4, 4.2 and 5.0 SP2: a mapping for `sequencer.fix`, and the state that it cannot keep.

`gateway` translates messages and has no state. `desk` is part of risk, and knows the ClOrdIDs and the state of each
order. Sessions, numbers and resends belong to `sequencer.fix`.
"""

"""Plans for a `StateMachineService`: its replicas, versions, canaries and drills.

`planner` chooses the actions and computes the status. Modules that clusters need too are in `plan`.
"""

__all__: list[str] = []

"""Plans for a `StateMachineService`: its replicas, versions, canaries and drills."""

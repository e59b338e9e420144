"""No sequence of releases leaves an HTTP gateway without a pod that serves, and a working release always completes.

Input: good and broken releases, restarts, changed Secrets and scaling, at any moment of earlier ones, with slow pods
and an operator that dies between actions. Kubernetes is the model of `support.operator.http_pods`.
"""

from hypothesis import example, given, settings
from hypothesis import strategies as st
from support.operator.http_pods import Site

CHANGES = st.sampled_from(["1", "2", "3", "crashes", "waits", "restart", "secret", "grow"])
STEPS = st.tuples(CHANGES, st.integers(1, 16), st.integers(0, 7), st.sampled_from([None, None, 1]))


@settings(max_examples=25, deadline=None)
@given(replicas=st.integers(1, 2), steps=st.lists(STEPS, min_size=1, max_size=5))
# A second release arrives while the extra pod of the first one serves alone.
@example(replicas=1, steps=[("2", 10, 2, None), ("crashes", 16, 2, None), ("3", 16, 7, None)])
@example(replicas=1, steps=[("2", 10, 2, None), ("1", 16, 7, None), ("secret", 16, 7, None)])
def test_a_pod_serves_through_any_releases(replicas, steps):
    site = Site(
        ("Secret", "keys", {"data": {"a": ""}}), replicas=replicas, envFrom=[{"secretRef": {"name": "keys"}}]
    )
    site.run(10)

    def run(seconds, actions=None):
        for _ in range(seconds):
            assert site.run(1, actions=actions), "no pod serves"

    for change, seconds, site.start_s, actions in steps:
        match change:
            case "restart":
                site.change(restart=str(site.now_s))
            case "secret":
                site.patch("Secret", "keys", {"data": {"a": f"{site.now_s:012}"}})
            case "grow":
                site.change(replicas=(replicas := min(replicas + 1, 3)))
            case _:
                site.change(image=change)
        run(seconds, actions)
    site.change(image="last")
    site.start_s, wanted = 0, {f"api-{number}": "last" for number in range(replicas)}
    for _ in range(100):
        run(1)
        if site.serving() == wanted and site.condition("Ready")["status"] == "True":
            return
    raise AssertionError(site.condition("Ready"))

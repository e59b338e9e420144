"""Takes a failing image out of the StatefulSet of the active version, while the resource still names it.

1. Kubernetes creates a lost pod from the template. So once the new image fails in all its pods, the template gets the
   image that the log names.
2. One failing pod stays. It shows the reason, tries again, and is the only record of the failure.
3. The rollout continues when that pod is ready or gone, or when the resource names another template.

Invariant: while an image is known to fail, a lost pod comes back with the image that has answered.
"""

from dataclasses import replace

from sequencer_operator.plan.service.images import read_image
from sequencer_operator.plan.service.inputs import logged_spec
from sequencer_operator.plan.service.rollout import is_outdated
from sequencer_operator.plan.service.stateful_set import service_template_hash
from sequencer_operator.plan.service_facts import ServiceFacts


def with_accepted_image(facts: ServiceFacts) -> ServiceFacts:
    """Return the facts by which the active version is planned. The pod that stays is not among them."""
    template, log = service_template_hash(facts), facts.log
    tried = [
        pod
        for pod in facts.pods
        if not (is_outdated(facts, pod, template) or pod.is_deleting or pod.is_finished)
    ]
    if facts.set is None or not tried or any(pod.is_ready for pod in tried):
        return facts
    # A container shows no trouble between two crashes.
    has_returned = facts.set.template != template
    rest = replace(facts, pods=tuple(pod for pod in facts.pods if pod is not tried[-1]))
    if log is None:
        return replace(rest, is_fixed=True) if has_returned else facts
    logged = read_image(log.image)
    if logged is None or logged.is_of(facts.spec) or not (has_returned or all(pod.trouble for pod in tried)):
        return facts
    return replace(rest, spec=logged_spec(facts, facts.spec.version, logged), pinned_image=logged.pinned)

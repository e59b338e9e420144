# Health checks for Argo CD. Add them to its configuration:
#   kubectl patch configmap argocd-cm --namespace argocd --type merge --patch-file manifests/argocd/health.yaml
data:
  resource.customizations.health.sequencer.dev_SequencerCluster: &script |
    -- Argo CD turns the standard libraries off, so this script uses none.
    local status = obj.status or {}
    if status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "The operator has not seen this generation yet."}
    end
    local conditions, found = status.conditions or {}, {}
    for index = 1, #conditions do
      found[conditions[index].type] = conditions[index]
    end
    local ready, stalled, canary = found.Ready or {}, found.Stalled or {}, found.Canary or {}
    if stalled.status == "True" then
      return {status = stalled.reason == "Paused" and "Suspended" or "Degraded", message = stalled.message}
    end
    if ready.status ~= "True" then
      return {status = "Progressing", message = ready.message}
    end
    return {status = "Healthy", message = canary.reason == "AwaitingApproval" and canary.message or ready.message}
  resource.customizations.health.sequencer.dev_StateMachineService: *script
